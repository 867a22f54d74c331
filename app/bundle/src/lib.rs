//! The list of integrations. Each is a crate in `integrations/`, with a line here and one in this crate's manifest.

use integration::Integration;

macro_rules! integrations {
    ($($name:ident)*) => {
        $(pub use $name;)*

        /// All integrations. Of those that claim the same request, the first gets it.
        ///
        /// The tables are statics, because the functions that a constant refers to are compiled in each crate that uses
        /// the constant. That would be `main`, which is built last and on one processor.
        pub static ALL: &[&Integration] = &[
            $(&$name::INTEGRATION,)*
            &Integration { sources: &[sources::FILE], ..Integration::new("sources") },
        ];
    };
}

integrations! {
    admin
    docker
    ecs
    external_checks
    haproxy
    https
    kubernetes
    mesos
    aws
    template
    vip
    webhook
    xds
}
