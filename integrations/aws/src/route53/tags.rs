//! The tags of zones and health checks. Those of a health check are empty and cannot be changed.

use super::error::invalid;
use super::input::Input;
use super::xml::Document;
use super::{Output, changes, health, paths};
use catalog::cloud_map::{Change, Tagged};
use gocompat::xml::Element;
use model::Text;
use model::cloud_map::Tags;
use rutter_http::problem::Problem;

/// The most items of a list in a request.
const MAX_ITEMS: usize = 10;

/// The most characters of a key and of a value.
const MAX_LENGTHS: (usize, usize) = (128, 256);

const ZONE: &str = "hostedzone";
const HEALTH_CHECK: &str = "healthcheck";

/// ListTagsForResource.
pub fn list(input: &Input) -> Output {
    let kind = input.in_path(0);
    let id = input.in_path(1);
    let tags = tags_of(input, kind, id)?;
    Ok(input.respond(|out| describe(out, kind, id, tags)))
}

/// ListTagsForResources.
pub fn list_several(input: &Input) -> Output {
    let kind = input.in_path(0);
    let request = input.document()?;
    let ids = items(&request, "ResourceIds")?.iter().map(|id| paths::bare(&id.text));
    let sets = ids.map(|id| Ok((id, tags_of(input, kind, id)?)));
    let sets: Vec<_> = sets.collect::<Result<_, Problem>>()?;
    if sets.is_empty() {
        return Err(invalid("ResourceIds must have at least one item"));
    }
    Ok(input.respond(|out| {
        out.list("ResourceTagSets", sets, |out, (id, tags)| describe(out, kind, id, tags));
    }))
}

/// ChangeTagsForResource.
pub async fn change(input: Input) -> Output {
    let kind = input.in_path(0);
    let id = input.in_path(1);
    let zone = match kind {
        ZONE => input.zone(id)?,
        HEALTH_CHECK => return Err(health::find(&input, id)?.managed(&input)),
        _ => return Err(unknown_kind()),
    };
    let request = input.document()?;
    let set = items(&request, "AddTags")?.iter().map(tag).collect::<Result<Tags, _>>()?;
    let remove: Vec<Text> =
        items(&request, "RemoveTagKeys")?.iter().map(|key| Text::new(&key.text)).collect();
    if set.is_empty() && remove.is_empty() {
        return Err(invalid("AddTags or RemoveTagKeys must have at least one item"));
    }
    let id = zone.namespace.id.clone();
    changes::write(&input, zone, Change::ChangeTags { of: Tagged::Zone, id, set, remove }).await?;
    Ok(input.respond(|_| {}))
}

fn tags_of<'v>(input: &'v Input, kind: &str, id: &str) -> Result<&'v [(Text, Text)], Problem> {
    match kind {
        ZONE => Ok(&input.zone(id)?.hosted.tags),
        HEALTH_CHECK => health::find(input, id).map(|_| &[][..]),
        _ => Err(unknown_kind()),
    }
}

fn unknown_kind() -> Problem {
    invalid(format!("The resource type must be {ZONE} or {HEALTH_CHECK}"))
}

fn items<'r>(request: &'r Element, list: &str) -> Result<&'r [Element], Problem> {
    Some(request.items(list))
        .filter(|items| items.len() <= MAX_ITEMS)
        .ok_or_else(|| invalid(format!("{list} must have at most {MAX_ITEMS} items")))
}

fn tag(tag: &Element) -> Result<(Text, Text), Problem> {
    let [key, value] = ["Key", "Value"].map(|name| tag.text_of(name).unwrap_or_default());
    let (keys, values) = MAX_LENGTHS;
    if !(1..=keys).contains(&key.chars().count()) || value.chars().count() > values {
        let text =
            format!("A tag needs a key of 1 to {keys} characters and a value of at most {values}");
        return Err(invalid(text));
    }
    Ok((key.into(), value.into()))
}

fn describe(out: &mut Document, kind: &str, id: &str, tags: &[(Text, Text)]) {
    out.element("ResourceTagSet", |out| {
        out.text("ResourceType", kind);
        out.text("ResourceId", id);
        out.list("Tags", tags, |out, (key, value)| {
            out.element("Tag", |out| {
                out.text("Key", key);
                out.text("Value", value);
            });
        });
    });
}
