//! Searches rows with a filter.

use gocompat::filter::{self, Fields, Filter, Halt};
use rutter_core::ReadError;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The evaluation of a request's filter, with a limit on its total work.
pub struct Search<'c>(filter::Search<'c>);

impl<'c> Search<'c> {
    /// Begins a search.
    pub fn new(filter: &'c Filter, call: &'c Call) -> Search<'c> {
        Search(filter.search(call))
    }

    /// Whether a row matches. After an error, the search has no result.
    pub fn keeps(&self, row: &dyn Fields) -> Result<bool, Problem> {
        self.0.matches(row).map_err(search_error)
    }
}

/// Keeps the matching rows, or all rows without a search.
pub fn retain<T>(
    rows: &mut Vec<T>,
    search: Option<&Search<'_>>,
    keeps: impl Fn(&Search<'_>, &T) -> Result<bool, Problem>,
) -> Result<(), Problem> {
    let Some(search) = search else { return Ok(()) };
    let mut looked = Ok(());
    rows.retain(|row| {
        looked.is_ok()
            && keeps(search, row).unwrap_or_else(|problem| {
                looked = Err(problem);
                false
            })
    });
    looked
}

/// The error for a search that was stopped.
pub fn search_error(halt: Halt) -> Problem {
    match halt {
        Halt::TooMuchWork => Problem::Bad(format!(
            "{halt}: select fewer rows, or use a regular expression with shorter repetitions"
        )),
        Halt::Ended => ReadError::Stopped.into(),
    }
}
