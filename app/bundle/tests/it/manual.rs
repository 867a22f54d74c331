//! The manual describes the sources.

#[test]
fn the_manual_has_each_key_with_its_default() {
    let page = include_str!("../../../../docs/manual/configuration.md");

    for factory in bundle::ALL.iter().flat_map(|it| it.sources) {
        for row in factory.keys.iter().map(|key| key.row()) {
            assert!(page.contains(&row), "configuration.md lacks {row} of {}", factory.kind);
        }
    }
}
