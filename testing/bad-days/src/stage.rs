//! What the threads of a day share.

use crate::diary::Diary;
use crate::site::Site;
use crate::world::World;

/// The cluster, the applications and the record of a day.
#[derive(Clone, Copy)]
pub struct Stage {
    pub site: &'static Site,
    pub world: &'static World,
    pub diary: &'static Diary,
}
