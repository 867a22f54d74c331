//! The sink `haproxy`: the configuration of thousands of apps, and changes under load.
//!
//! The apps are services with labels, and HAProxy opens their ports on a loopback address of its own.

mod churn;
pub mod marathon_lb;
pub mod requests;
mod router;
mod size;

use anyhow::Result;

/// Measures large configurations, one moving instance, and many changes under load.
pub fn run() -> Result<()> {
    for apps in [1_000, 5_000] {
        size::run(apps)?;
    }
    churn::one_instance()?;
    churn::under_load()
}
