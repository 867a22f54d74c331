//! Pages and filters of lists.
//!
//! A token has the position of the last item, not an offset, so it stays valid while items are added and removed.

use super::error::Error;
use super::input::Input;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::{Index, Text};

/// The number of items on a page if the request names none.
const DEFAULT_SIZE: u32 = 100;

/// The position of an item: the entry that created it, and its id.
pub type Position = (Index, Text);

/// The page that a request is for.
pub struct Page {
    /// The last item of the previous page.
    pub after: Option<Position>,
    pub size: usize,
}

impl Page {
    pub fn of(input: Input<'_>) -> Result<Page, Error> {
        let read = |token: &str| {
            let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
            let (index, id) = text.split_once(':')?;
            Some((Index(index.parse().ok()?), Text::new(id)))
        };
        let invalid = || Error::invalid("NextToken is not a token of an earlier response");
        let token = input.optional("NextToken").filter(|token| !token.is_empty());
        let after = token.map(|token| read(token).ok_or_else(invalid)).transpose()?;
        Ok(Page { after, size: input.number("MaxResults").unwrap_or(DEFAULT_SIZE) as usize })
    }

    /// The items of this page in the order of their creation, and the token of the next page if there is one.
    pub fn select<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        position: impl Fn(&T) -> Position,
    ) -> (Vec<T>, Option<String>) {
        let is_later = |item: &T| self.after.as_ref().is_none_or(|after| position(item) > *after);
        let mut items: Vec<T> = items.into_iter().filter(is_later).collect();
        let has_more = items.len() > self.size;
        if has_more {
            items.select_nth_unstable_by_key(self.size, &position);
            items.truncate(self.size);
        }
        items.sort_unstable_by_key(&position);
        let next = if has_more { items.last().map(|last| token(&position(last))) } else { None };
        (items, next)
    }
}

/// The token of the page that follows this position.
pub fn token((index, id): &Position) -> String {
    URL_SAFE_NO_PAD.encode(format!("{index}:{id}"))
}

/// A filter of a list.
pub struct Filter<'i> {
    pub name: &'i str,
    condition: &'i str,
    pub values: Vec<&'i str>,
}

impl<'i> Filter<'i> {
    /// The filters of a request. `conditions` returns those that a name may have.
    pub fn all(
        input: Input<'i>,
        conditions: fn(&str) -> &[&str],
    ) -> Result<Vec<Filter<'i>>, Error> {
        let read = |filter: Input<'i>| {
            let name = filter.text("Name");
            let values = filter.texts("Values").collect::<Vec<_>>();
            let condition = filter.optional("Condition").unwrap_or("EQ");
            if !conditions(name).contains(&condition) {
                let known = conditions(name).join(" or ");
                return Err(Error::invalid(format!(
                    "The condition of the filter {name} must be {known}"
                )));
            }
            let (fits, number) = match condition {
                "IN" => (!values.is_empty(), "at least one value"),
                "BETWEEN" => (values.len() == 2, "two values"),
                _ => (values.len() == 1, "one value"),
            };
            Error::invalid_if(
                !fits,
                &format!("The condition {condition} of the filter {name} needs {number}"),
            )?;
            let is_owner =
                name != "RESOURCE_OWNER" || matches!(values[..], ["SELF" | "OTHER_ACCOUNTS"]);
            Error::invalid_if(
                !is_owner,
                "The filter RESOURCE_OWNER must be SELF or OTHER_ACCOUNTS",
            )?;
            Ok(Filter { name, condition, values })
        };
        input.items("Filters").map(read).collect()
    }

    /// Whether a value passes. Not for `BETWEEN`.
    pub fn accepts(&self, value: &str) -> bool {
        match self.condition {
            "BEGINS_WITH" => value.starts_with(self.values[0]),
            _ => self.values.contains(&value),
        }
    }
}
