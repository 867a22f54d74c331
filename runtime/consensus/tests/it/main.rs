//! Tests of a real server with real files, from the perspective of its callers.

mod damage;
mod full_disk;
mod limits;
mod machine;
mod restart;
mod volume;
