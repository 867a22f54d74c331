//! Go's templates, which are parsed and executed.

use gocompat::template::{Arguments, CallError, Dialect, Host, Limits, Options, Template, Value};

const LIMITS: Limits = Limits { steps: 20_000, text_bytes: 16 << 10, made_bytes: 1 << 20 };

/// Returns the arguments of each call.
struct Echo;

impl Host for Echo {
    fn call(&mut self, _: &'static str, arguments: Arguments<'_>) -> Result<Value, CallError> {
        Ok(Value::list(arguments.0.iter().cloned()))
    }

    fn now(&mut self) -> i64 {
        0
    }
}

/// An execution ends within its limits, and an error has a line of the template.
pub fn template(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for dialect in Dialect::ALL {
        let dot = Value::map(Value::Nil, [("Apps", Value::list(["a", "b"]))]);
        let parsed = Template::parse(&text, &Options::of(dialect));
        match parsed.and_then(|template| template.render(&dot, &mut Echo, LIMITS)) {
            Ok(out) => assert!(out.len() <= LIMITS.text_bytes),
            Err(error) => assert!((1..=text.split('\n').count()).contains(&(error.line as usize))),
        }
    }
}
