//! Durable files, child programs, and the allocator.
//!
//! `child` starts a program and ends it with all processes that it started, even if rutter is killed: a second rutter
//! process, the guard, waits next to the program.

#![expect(unsafe_code, reason = "no library makes these system calls as we need them")]

pub mod child;
mod cpu;
pub mod disk;
pub mod files;
pub mod inheritance;
mod memory;
mod process;
mod program_pages;
mod secret_command;
pub mod users;
pub mod wrapped;

pub use cpu::thread_cpu_time;
pub use memory::{Allocator, trim_memory};
pub use process::Process;
pub use program_pages::release_program_pages;
pub use secret_command::SecretCommand;
