//! `/v1/coordinate/`: the network coordinates of nodes.
//!
//! Consul collects updates and writes them every five seconds. Here an update is written before its response.
//!
//! Source: Consul, "Coordinate HTTP API"; story 29.

use super::json::{FieldPath, each_member, members};
use catalog::{Command, Indexed, NodeKey, Watch};
use gocompat::json::Json;
use model::{Coordinate, NodeCoordinate, NodeName, Text};
use rutter_http::answer::{Answer, append};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows};
use serde_json::json;

fn enabled(call: &Call) -> Result<(), Problem> {
    match call.context.settings.coordinates {
        true => Ok(()),
        false => Err(Problem::Disabled("Coordinate")),
    }
}

/// `GET datacenters`: the coordinates that the servers of all datacenters have among each other.
pub async fn datacenters(call: Call) -> Result<Answer, Problem> {
    enabled(&call)?;
    let members = super::members::of_wan(&call.context).await?;
    let permissions = call.authorizer();
    let of_datacenter = |name: &String| {
        let members = members.iter().filter(|(member, _)| member.tags.get("dc") == Some(name));
        let rows = members.filter_map(|(member, coordinate)| {
            let node = Some(super::members::node_of(member)).filter(|node| permissions.node_read(node))?;
            Some(json!({ "Node": node, "Segment": "", "Coord": coordinate_shape(coordinate.as_ref()?) }))
        });
        json!({ "Datacenter": name, "AreaID": "wan", "Coordinates": rows.collect::<Vec<_>>() })
    };
    Ok(Answer::json(
        &call.context.datacenters.names().iter().map(of_datacenter).collect::<Vec<_>>(),
    ))
}

/// `GET nodes`.
pub fn nodes(input: &ReadInput) -> Result<ReadOutput, Stop> {
    enabled(input.call)?;
    let Indexed { value: all, index } = input.view.coordinates(input.tenant())?;
    let (rows, hidden): (Vec<_>, Vec<_>) =
        all.into_iter().cloned().partition(|row| input.auth.node_read(row.node.as_str()));
    let body = list(input, rows).unwrap_or(Body::Json("[]".into()));
    let watches = vec![Watch::Coordinates(input.tenant())];
    Ok(ReadOutput { body, index, watches, filtered: !hidden.is_empty() })
}

/// `GET node/:node`, with the name as it was requested.
pub fn node(input: &ReadInput) -> Result<ReadOutput, Stop> {
    enabled(input.call)?;
    let node = NodeName::new(input.call.name());
    Problem::unless(input.auth.node_read(node.as_str()), "node:read", node.as_str())?;
    let found = input.view.coordinates_of(&NodeKey::new(input.tenant(), &node))?;
    let rows =
        found.value.into_iter().map(|row| NodeCoordinate { node: node.clone(), ..row.clone() });
    let body = list(input, rows.collect()).unwrap_or(Body::Absent);
    let watches = vec![Watch::Coordinates(input.tenant())];
    Ok(ReadOutput { body, index: found.index, watches, filtered: false })
}

/// The rows in the segment that `?segment` names, or in all; `None` if there are none.
fn list(input: &ReadInput, mut rows: Vec<NodeCoordinate>) -> Option<Body> {
    if let Some(segment) = input.call.query.first("segment") {
        rows.retain(|row| row.segment == segment);
    }
    let render = |row: &NodeCoordinate, out: &mut Vec<u8>| {
        let coordinate = coordinate_shape(&row.coordinate);
        append(
            out,
            &json!({ "Node": row.node.as_str(), "Segment": row.segment, "Coord": coordinate }),
        );
    };
    (!rows.is_empty()).then(|| streaming::body(input.call, Rows::list(rows, render)))
}

/// A coordinate as Consul's JSON, in which whole numbers have no fraction.
pub fn coordinate_shape(coordinate: &Coordinate) -> serde_json::Value {
    let number = |value: f64| match value as i64 {
        whole if whole as f64 == value => json!(whole),
        _ => json!(value),
    };
    json!({
        "Vec": coordinate.vec.map(number),
        "Error": number(coordinate.error),
        "Adjustment": number(coordinate.adjustment),
        "Height": number(coordinate.height),
    })
}

/// `PUT update`. The coordinate of an unknown node is ignored.
pub async fn update(mut call: Call) -> Result<Answer, Problem> {
    enabled(&call)?;
    let Update { node, segment, vec, error, adjustment, height } =
        Update::read(&call.json().await?)?;
    let access = call.access()?;
    let vec = vec.try_into().map_err(|_| Problem::invalid("incompatible coordinate"))?;
    let authorizer = call.authorizer();

    let coordinate = Coordinate { vec, error, adjustment, height };
    let row = NodeCoordinate { node: NodeName::new(node), segment, coordinate };
    call.write(&access, &authorizer, vec![Command::PutCoordinates(vec![row])], "").await?;
    Ok(Answer::empty())
}

/// An update as it was sent.
#[derive(Default)]
struct Update {
    node: Text,
    segment: Text,
    vec: Vec<f64>,
    error: f64,
    adjustment: f64,
    height: f64,
}

impl Update {
    fn read(body: &Json) -> Result<Update, Problem> {
        let path = FieldPath::root("CoordinateUpdateRequest");
        let mut update = Update::default();
        members(body, "structs.CoordinateUpdateRequest", true, &mut |key, value| {
            match key {
                "node" => path.text("Node", value, &mut update.node)?,
                "datacenter" => path.text("Datacenter", value, &mut Text::default())?,
                "segment" => path.text("Segment", value, &mut update.segment)?,
                "token" => path.text("Token", value, &mut Text::default())?,
                "coord" => {
                    let go_type = "coordinate.Coordinate";
                    let coordinate = path.object("Coord", value, go_type)?.unwrap_or_default();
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
                    self.vec = vec![0.0; numbers.len()];
                    for (number, out) in numbers.iter().zip(&mut self.vec) {
                        path.real("Vec", number, out)?;
                    }
                }
                "error" => path.real("Error", value, &mut self.error)?,
                "adjustment" => path.real("Adjustment", value, &mut self.adjustment)?,
                "height" => path.real("Height", value, &mut self.height)?,
                _ => return Ok(false),
            }
            Ok(true)
        })
    }
}
