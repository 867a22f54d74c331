//! What several modules derive from the status of the replicated log.

/// The cluster that this server states to other nodes: none until its log has entries of that cluster.
pub(crate) fn established_cluster(status: &consensus::Status) -> Option<u128> {
    if status.last_log_index > 0 { status.cluster_id } else { None }
}

/// All servers of the log, in the order of `Members::list`.
pub(crate) fn all(status: &consensus::Status) -> impl Iterator<Item = &consensus::Server> {
    status.voters.iter().chain(&status.learners)
}
