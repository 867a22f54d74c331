//! Parses numbers and booleans as Go's `strconv` does.

use crate::quote;

/// Why a text is not a valid number or boolean. The error texts are Go's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    /// The syntax is invalid.
    #[error("strconv.{function}: parsing {}: invalid syntax", quote(text))]
    Syntax {
        /// Go's function.
        function: &'static str,
        /// The input.
        text: String,
    },
    /// The number is out of range.
    #[error("strconv.{function}: parsing {}: value out of range", quote(text))]
    Range {
        /// Go's function.
        function: &'static str,
        /// The input.
        text: String,
    },
}

/// Parses an unsigned decimal number, which may only have digits.
pub fn parse_uint(text: &str) -> Result<u64, NumberError> {
    let function = "ParseUint";
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(NumberError::Syntax { function, text: text.to_owned() });
    }
    text.parse().map_err(|_| NumberError::Range { function, text: text.to_owned() })
}

/// Parses a decimal number with an optional sign, as `Atoi` does.
pub fn parse_int(text: &str) -> Result<i64, NumberError> {
    let function = "Atoi";
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(NumberError::Syntax { function, text: text.to_owned() });
    }
    text.parse().map_err(|_| NumberError::Range { function, text: text.to_owned() })
}

/// Converts a JSON number such as `8080.0` or `8.08e3` to an integer without fraction and exponent;
/// `None` if it is not one.
pub fn whole(text: &str) -> Option<String> {
    if text.parse::<i128>().is_ok() {
        return Some(text.to_owned());
    }
    let number: f64 = text.parse().ok()?;
    // Larger integers cannot all be represented as `f64`.
    let exact = number.fract() == 0.0 && number.abs() <= 9_007_199_254_740_992.0;
    exact.then(|| format!("{}", number + 0.0))
}

/// Parses a boolean: `1 t T true TRUE True`, `0 f F false FALSE False`.
pub fn parse_bool(text: &str) -> Result<bool, NumberError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(NumberError::Syntax { function: "ParseBool", text: text.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<u64, &str>) {
        let read = parse_uint(text).map_err(|error| error.to_string());
        assert_eq!(read, expected.map_err(str::to_owned), "{text}");
    }

    #[test]
    fn an_unsigned_number_has_only_digits() {
        check("0", Ok(0));
        check("007", Ok(7));
        check("18446744073709551615", Ok(u64::MAX));
        check("", Err(r#"strconv.ParseUint: parsing "": invalid syntax"#));
        check("x", Err(r#"strconv.ParseUint: parsing "x": invalid syntax"#));
        check("-1", Err(r#"strconv.ParseUint: parsing "-1": invalid syntax"#));
        check("+1", Err(r#"strconv.ParseUint: parsing "+1": invalid syntax"#));
        check("1.5", Err(r#"strconv.ParseUint: parsing "1.5": invalid syntax"#));
        check(
            "18446744073709551616",
            Err(r#"strconv.ParseUint: parsing "18446744073709551616": value out of range"#),
        );
    }

    #[test]
    fn an_integer_may_have_a_sign() {
        for (text, value) in [("7", 7), ("-7", -7), ("+7", 7), ("00", 0)] {
            assert_eq!(parse_int(text), Ok(value), "{text}");
        }
        for (text, why) in [
            ("x", "invalid syntax"),
            ("", "invalid syntax"),
            ("-", "invalid syntax"),
            ("9223372036854775808", "value out of range"),
        ] {
            let error = parse_int(text).unwrap_err().to_string();
            assert_eq!(error, format!("strconv.Atoi: parsing {text:?}: {why}"));
        }
    }

    #[test]
    fn an_integer_may_have_a_fraction_of_zero_in_json() {
        for (text, value) in [
            ("8080", Some("8080")),
            ("8080.0", Some("8080")),
            ("8.08e3", Some("8080")),
            ("-1.0", Some("-1")),
            ("-0.0", Some("0")),
            ("18446744073709551615", Some("18446744073709551615")),
            ("0.5", None),
            ("1e99", None),
        ] {
            assert_eq!(whole(text).as_deref(), value, "{text}");
        }
    }

    #[test]
    fn a_boolean_has_six_spellings_each() {
        for (text, value) in [("1", true), ("T", true), ("True", true), ("f", false), ("0", false)]
        {
            assert_eq!(parse_bool(text), Ok(value), "{text}");
        }
        for text in ["", "yes", "tRUE", "2"] {
            let error = parse_bool(text).unwrap_err().to_string();
            assert_eq!(error, format!("strconv.ParseBool: parsing {text:?}: invalid syntax"));
        }
    }
}
