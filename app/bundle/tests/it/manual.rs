//! The manual describes the sources.

#[test]
fn the_manual_has_each_key_with_its_default() {
    for factory in bundle::ALL.iter().flat_map(|it| it.sources) {
        let page = format!("../../docs/manual/source-{}.md", factory.kind);
        let page = std::fs::read_to_string(&page).expect(&page);
        for row in factory.keys.iter().map(|key| key.row()) {
            assert!(page.contains(&row), "source-{}.md lacks {row}", factory.kind);
        }
    }
}
