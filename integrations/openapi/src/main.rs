//! Prints the document as JSON, so that the book can be built without building the agent.

use std::io::{self, Write};

fn main() -> io::Result<()> {
    writeln!(io::stdout(), "{:#}", openapi::document())
}
