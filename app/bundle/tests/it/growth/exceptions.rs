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

pub const AT_AGENTS: &[Exception] = &[];
