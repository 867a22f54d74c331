//! Formats times by Go's layouts, always in UTC.
//!
//! Source: Go, `time`, "Constants".

use super::functions::Arguments;
use super::{Function, Shape, Value};

/// The layout of RFC 3339.
pub const RFC_3339: &str = "2006-01-02T15:04:05Z07:00";

/// The same with a fraction, as in JSON.
pub const RFC_3339_NANO: &str = "2006-01-02T15:04:05.999999999Z07:00";

const NANOS: i64 = 1_000_000_000;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// From the weekday of 1 January 1970.
const WEEKDAYS: [&str; 7] =
    ["Thursday", "Friday", "Saturday", "Sunday", "Monday", "Tuesday", "Wednesday"];

/// What a layout can have besides fractions; of two with the same beginning, the longer one is first.
const ELEMENTS: &[&str] = &[
    "January", "Jan", "Monday", "Mon", "MST", "2006", "_2006", "_2", "01", "02", "03", "04", "05",
    "06", "15", "1", "2", "3", "4", "5", "PM", "pm", "Z07:00", "Z0700", "Z07", "-07:00", "-0700",
    "-07",
];

static TIME: Shape = Shape {
    methods: &[
        Function::new("Format", 1, 1, |_, given| Ok(format(nanos(given), given.text(1)?).into())),
        Function::new("UTC", 0, 0, |_, given| Ok(given.0[0].clone())),
        Function::new("Local", 0, 0, |_, given| Ok(given.0[0].clone())),
    ],
    ..Shape::new(
        "Time",
        &["String", "Unix", "UnixNano", "Year", "Month", "Day", "Hour", "Minute", "Second"],
    )
};

fn nanos(given: Arguments<'_>) -> i64 {
    if let Some(Value::Int(nanos)) = given.0[0].field("UnixNano") { nanos } else { 0 }
}

/// A `time.Time`, from nanoseconds since 1970.
pub fn value(nanos: i64) -> Value {
    let number = move |layout| Value::Int(format(nanos, layout).parse().unwrap_or_default());
    Value::record(&TIME, move |field| match field {
        "Unix" => nanos.div_euclid(NANOS).into(),
        "UnixNano" => nanos.into(),
        "Year" => number("2006"),
        "Month" => format(nanos, "January").into(),
        "Day" => number("2"),
        "Hour" => number("15"),
        "Minute" => number("4"),
        "Second" => number("5"),
        _ => format(nanos, "2006-01-02 15:04:05.999999999 -0700 MST").into(),
    })
}

/// Formats nanoseconds since 1970.
pub fn format(nanos: i64, mut layout: &str) -> String {
    let mut out = String::new();
    while let Some(first) = layout.chars().next() {
        let after = &layout[first.len_utf8()..];
        let digit =
            after.chars().next().filter(|digit| ".,".contains(first) && "09".contains(*digit));
        let rest = digit.map(|digit| after.trim_start_matches(digit));
        if let Some(rest) =
            rest.filter(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
        {
            let fraction = format!("{first}{:09}", nanos.rem_euclid(NANOS));
            let fraction = &fraction[..(layout.len() - rest.len()).min(10)];
            let short = fraction.trim_end_matches('0').trim_end_matches(first);
            out.push_str(if digit == Some('9') { short } else { fraction });
            layout = rest;
        } else if let Some(found) = ELEMENTS.iter().find(|element| layout.starts_with(**element)) {
            out.push_str(&element(found, nanos.div_euclid(NANOS)));
            layout = &layout[found.len()..];
        } else {
            out.push(first);
            layout = after;
        }
    }
    out
}

fn element(element: &str, seconds: i64) -> String {
    let days = seconds.div_euclid(86_400);
    let second = seconds.rem_euclid(86_400);
    let (year, month, day) = date(days);
    let hour = second / 3600;
    let minute = second / 60 % 60;
    let second = second % 60;
    let month_name = MONTHS[month as usize - 1];
    let weekday = WEEKDAYS[days.rem_euclid(7) as usize];
    let number = match element {
        "January" => return month_name.to_owned(),
        "Jan" => return month_name[..3].to_owned(),
        "Monday" => return weekday.to_owned(),
        "Mon" => return weekday[..3].to_owned(),
        "MST" => return "UTC".to_owned(),
        "PM" => return if hour < 12 { "AM" } else { "PM" }.to_owned(),
        "pm" => return if hour < 12 { "am" } else { "pm" }.to_owned(),
        "_2006" => return format!("_{year}"),
        "_2" => return format!("{day:2}"),
        "2006" => year,
        "06" => year % 100,
        "01" | "1" => month,
        "02" | "2" => day,
        "15" => hour,
        "03" | "3" => (hour + 11) % 12 + 1,
        "04" | "4" => minute,
        "05" | "5" => second,
        zone if zone.starts_with('Z') => return "Z".to_owned(),
        offset => return offset.replace('-', "+").replace('7', "0"),
    };
    format!("{number:0width$}", width = element.len())
}

/// The year, month and day of a day since 1970. Source: Hinnant, "chrono-Compatible Low-Level Date Algorithms".
fn date(days: i64) -> (i64, i64, i64) {
    let era = (days + 719_468).div_euclid(146_097);
    let of_era = (days + 719_468).rem_euclid(146_097);
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let from_march = (5 * of_year + 2) / 153;
    let month = (from_march + 2) % 12 + 1;
    (era * 400 + year + i64::from(month <= 2), month, of_year - (153 * from_march + 2) / 5 + 1)
}
