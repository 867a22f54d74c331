//! The program `rutter`; under the name `consul` it behaves the same.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: net::Allocator = net::Allocator;

fn main() -> ExitCode {
    cmd::run(std::env::args_os().collect())
}
