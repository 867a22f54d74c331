//! The types read the responses of other versions.

use crate::*;
use serde_json::{from_value, json};

#[test]
fn a_newer_agent_may_add_fields_and_words() {
    let sink: Sink =
        from_value(json!({"State": "paused", "HolderState": "vacant", "New": [1]})).unwrap();

    assert_eq!(sink.state.as_str(), "paused");
    assert_eq!(sink.holder_state, Some(HolderState::Vacant));
}

#[test]
fn the_rows_of_an_overview_are_arrays() {
    let node = RowSummary::Node { address: "10.0.0.1".to_owned(), instances: 4, health: 2 };

    for (cells, summary) in [
        (json!(["web"]), None),
        (json!(["web", 3, 2, 1]), Some(RowSummary::Service([3, 2, 1]))),
        (json!(["web", 3, 2, 1, "Web"]), Some(RowSummary::Service([3, 2, 1]))),
        (json!(["n1", "10.0.0.1", 4, 2, "N1"]), Some(node)),
    ] {
        let row: OverviewRow = from_value(cells.clone()).unwrap();

        assert_eq!(row.summary, summary);
        assert_eq!(json!(row), cells);
    }
}
