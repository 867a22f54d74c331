//! `/v1/coordinate/`: network coordinates are not measured yet, so no node has any.
//!
//! An update is validated as in Consul and discarded. The coordinate of a single node would be useless,
//! because distances need two.
//!
//! Source: Consul, "Coordinate HTTP API"; story 29.

use super::catalog::empty_list;
use super::json::{FieldPath, each_member, members};
use super::members::coordinate;
use crate::answer::{Answer, Content};
use crate::call::Call;
use crate::problem::{Problem, Stop};
use crate::read::{ReadInput, ReadOutput};
use http::StatusCode;
use lang::json::Json;
use model::{Index, Text};
use serde_json::json;

/// The number of dimensions of a coordinate.
const DIMENSIONS: usize = 8;

fn enabled(call: &Call) -> Result<(), Problem> {
    match call.context.settings.coordinates {
        true => Ok(()),
        false => Err(Problem::Disabled("Coordinate")),
    }
}

/// `GET datacenters`: this node with its coordinate, since there is no pool between datacenters.
pub async fn datacenters(call: Call) -> Result<Answer, Problem> {
    enabled(&call)?;
    let is = &call.context.identity;
    let seen = call.authorizer().node_read(is.node_name.as_str());
    let own =
        json!({ "Node": is.node_name.as_str(), "Segment": "", "Coord": coordinate(&call.context) });
    Ok(Answer::json(&json!([{
        "Datacenter": is.datacenter,
        "AreaID": "wan",
        "Coordinates": seen.then_some(own).into_iter().collect::<Vec<_>>(),
    }])))
}

/// `GET nodes`: always empty.
pub fn nodes(input: &ReadInput) -> Result<ReadOutput, Stop> {
    enabled(input.call)?;
    Ok(empty_list(Index(1), Vec::new()))
}

/// `GET node/:node`: never found.
pub async fn node(call: Call) -> Result<Answer, Problem> {
    enabled(&call)?;
    call.access()?;
    Ok(Answer::new(StatusCode::NOT_FOUND, Content::Nothing))
}

/// `PUT update`: validated and discarded.
pub async fn update(mut call: Call) -> Result<Answer, Problem> {
    enabled(&call)?;
    let update = Update::read(&call.json().await?)?;
    let access = call.access()?;
    if update.dimensions != DIMENSIONS {
        return Err(Problem::invalid("incompatible coordinate"));
    }
    let node = update.node.as_str();
    let authorizer = access.reader.view().authorizer(&call.token);
    Problem::unless(authorizer.node_write(node), "node:write", node)?;
    Ok(Answer::empty())
}

/// The validated parts of an update.
#[derive(Default)]
struct Update {
    node: Text,
    dimensions: usize,
}

impl Update {
    fn read(body: &Json) -> Result<Update, Problem> {
        let path = FieldPath::root("CoordinateUpdateRequest");
        let mut update = Update::default();
        members(body, "structs.CoordinateUpdateRequest", true, &mut |key, value| {
            match key {
                "node" => path.text("Node", value, &mut update.node)?,
                "datacenter" => path.text("Datacenter", value, &mut Text::default())?,
                "segment" => path.text("Segment", value, &mut Text::default())?,
                "token" => path.text("Token", value, &mut Text::default())?,
                "coord" => {
                    let wanted = "coordinate.Coordinate";
                    let coordinate = path.object("Coord", value, wanted)?.unwrap_or_default();
                    update
                        .coordinate(&path.inside("Coord", "CoordinateUpdateRequest"), coordinate)?;
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(update)
    }

    fn coordinate(&mut self, path: &FieldPath, value: &[(String, Json)]) -> Result<(), Problem> {
        each_member(value, true, &mut |key, value| {
            match key {
                "vec" => {
                    let numbers = path.items("Vec", value, "[]float64")?.unwrap_or_default();
                    for number in numbers {
                        path.real("Vec", number)?;
                    }
                    self.dimensions = numbers.len();
                }
                "error" => path.real("Error", value)?,
                "adjustment" => path.real("Adjustment", value)?,
                "height" => path.real("Height", value)?,
                _ => return Ok(false),
            }
            Ok(true)
        })
    }
}
