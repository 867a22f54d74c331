//! The requests whose cost grows faster than their response, each with its reason. The test fails if one no longer does.

/// Some cases with the same reason.
pub struct Exception {
    pub reason: &'static str,
    pub cases: &'static [&'static str],
}

pub const ROUTES: &[Exception] = &[
    Exception {
        reason: "a filter can select by any field, so no index fits; a waiter is paced",
        cases: &[
            "/v1/catalog/services?filter=ServicePort%3D%3D80",
            "waiting at /v1/catalog/services?filter=ServicePort%3D%3D80",
        ],
    },
    Exception {
        reason: "it lists or sums up a whole table, in which a change need not show; a waiter is paced",
        cases: &[
            "/v1/internal/ui/services",
            "waiting at /v1/internal/ui/services",
            "waiting at /v1/session/list",
        ],
    },
    Exception {
        reason: "its purpose is to examine the whole catalog, under a permit",
        cases: &[
            "/v1/operator/usage",
            "/v1/rutter/digest",
            "/v1/rutter/doctor",
            "/v1/rutter/import/managed",
            "/v1/rutter/labels/services?word=web",
            "/v1/rutter/service-metrics",
            "/v1/rutter/status",
        ],
    },
    Exception {
        reason: "it searches the history under a permit, and the history has limits of its own",
        cases: &[
            "/v1/rutter/blame/web",
            "/v1/rutter/diff/web",
            "/v1/rutter/history/web",
            "/v1/rutter/trend?service=web",
            "/v1/rutter/why/web",
        ],
    },
    Exception {
        reason: "it derives the backends of all virtual IPs from all instances, under a permit",
        cases: &["/v1/rutter/vips", "/v1/rutter/vips/web", "/v1/vips"],
    },
    Exception {
        reason: "Consul's legacy ID of an intention is inside the JSON of its config entry",
        cases: &["/v1/connect/intentions/00000000-0000-0000-0000-000000000007"],
    },
];

pub const AT_AGENTS: &[Exception] = &[
    Exception {
        reason: "the first read fetches a whole table, from which the agent answers all further reads",
        cases: &[
            "/v1/acl/token/00000000-0000-0000-0000-000000000007",
            "/v1/catalog/connect/web",
            "/v1/catalog/nodes?node-meta=rack:r1",
            "/v1/catalog/services?filter=ServicePort%3D%3D80",
            "/v1/config/service-intentions/web",
            "/v1/connect/intentions/00000000-0000-0000-0000-000000000007",
            "/v1/connect/intentions/check?source=a&destination=web&by=source&name=a",
            "/v1/connect/intentions/exact?source=a&destination=web&by=source&name=a",
            "/v1/health/connect/web",
            "/v1/health/state/warning",
            "/v1/internal/ui/services",
            "/v1/operator/usage",
            "/v1/query/00000000-0000-0000-0000-000000000007",
            "/v1/query/00000000-0000-0000-0000-000000000007/explain",
            "/v1/query/q/execute",
            "/v1/rutter/doctor",
            "/v1/rutter/entry-points/web",
            "/v1/rutter/health",
            "/v1/rutter/import",
            "/v1/rutter/import/managed",
            "/v1/rutter/labels/services?word=web",
            "/v1/rutter/min-healthy/web?count=2",
            "/v1/rutter/overview/services",
            "/v1/rutter/service-metrics",
            "/v1/rutter/status",
            "/v1/rutter/vips",
            "/v1/rutter/vips/web",
            "/v1/session/node/n1",
            "/v1/vips",
            "absent.mesos",
            "absent.node.consul",
            "absent.query.consul",
            "q.query.consul",
            "redis.marathon.mesos",
        ],
    },
    Exception {
        reason: "the first read fetches the history, which has limits of its own",
        cases: &[
            "/v1/rutter/audit",
            "/v1/rutter/instances?service=web",
            "/v1/rutter/trend?service=web",
        ],
    },
    Exception {
        reason: "the agent fetches all instances of the service, and a response over UDP has only a few",
        cases: &["group-0.service.consul", "other-0.query.consul"],
    },
    Exception {
        reason: "the agent fetches the keys of a prefix up to 1 MiB, and asks its server beyond that",
        cases: &["/v1/kv/?keys&separator=/", "/v1/kv/group?keys&separator=/"],
    },
    Exception {
        reason: "the history gains every entry, and arrives with the next request",
        cases: &["a later request with [the history]"],
    },
    Exception {
        reason: "the server must test each held row of these tables against a new token",
        cases: &[
            "a new token with [service \"group-0\" + the prepared queries]",
            "a new token with [service \"web\" + the prepared queries]",
            "a new token with [the config entries]",
            "a new token with [the history]",
            "a new token with [the nodes, services and checks + the config entries]",
            "a new token with [the nodes, services and checks + the history]",
            "a new token with [the prepared queries]",
            "a new token with [the secrets of tokens]",
        ],
    },
];
