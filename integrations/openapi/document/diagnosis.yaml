tags:
  - name: diagnosis
    x-displayName: Explanations and history
    description: >-
      These endpoints tell you why an instance is served or not, what has changed, and what needs your attention. The
      commands `why`, `history`, `diff`, `blame` and `doctor` print their results.

paths:
  /v1/rutter/entry-points/{service}:
    get:
      operationId: listEntryPoints
      tags: [diagnosis]
      summary: List the names and ports of a service
      description: >-
        The DNS names and the xDS target are those of this agent. Service ports, virtual IPs and virtual hosts are listed
        as the instances request them, whether or not a sink serves them. Health makes no difference.
      x-permissions: "`service:read`. Only instances with `node:read` count."
      x-traits: [dc, consistency]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The entry points. A service without instances has none.
          content: { application/json: { schema: { $ref: "#/components/schemas/EntryPointList" } } }

  /v1/rutter/why/{name}:
    get:
      operationId: explain
      tags: [diagnosis]
      summary: Explain why instances are served or withheld
      x-permissions: "`service:read` for a service, or `node:read` for a node."
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: A service, a node, `SERVICE@NODE` or a DNS name.
        - name: service
          in: query
          schema: { type: string }
          description: Replaces `name`, and always means a service.
        - { name: node, in: query, schema: { type: string }, description: Explains only the instances on this node. }
        - name: as
          in: query
          schema: { type: string, enum: [dns, http] }
          description: Explains only this protocol.
        - { name: tag, in: query, schema: { type: string }, description: Explains a query for this tag. }
        - { name: passing, in: query, schema: { type: boolean }, description: Explains a query for passing instances. }
        - name: type
          in: query
          schema: { type: string, enum: [A, AAAA, SRV, CNAME, TXT, PTR, NS, SOA, ANY] }
          description: The record type of the DNS query.
        - name: edns
          in: query
          schema: { type: integer, minimum: 0, maximum: 65535 }
          description: The response size that the DNS client accepts. The default is 1232, and 0 means no EDNS.
        - { name: tcp, in: query, schema: { type: boolean, enum: [true] }, description: Explains a DNS query over TCP. }
        - { name: from, in: query, schema: { type: string }, description: The IP address of the DNS client. }
      responses:
        "200":
          description: The explanation, also for a name that does not exist.
          content: { application/json: { schema: { $ref: "#/components/schemas/Explanation" } } }

  /v1/rutter/history:
    get:
      operationId: listChanges
      tags: [diagnosis]
      summary: List changes
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past, subject]
      parameters:
        - name: since
          in: query
          schema: { type: string }
          description: Returns the changes after this index or time, in the same forms as `at`.
        - name: limit
          in: query
          schema: { type: integer, minimum: 0 }
          description: The number of changes after which the list ends with the current write. The default is 100.
        - name: search
          in: query
          schema: { type: string }
          description: Returns only the changes whose text, names, fields or author contain each of these words.
      responses:
        "200":
          description: The changes, the newest first.
          content: { application/json: { schema: { $ref: "#/components/schemas/ChangeList" } } }

  /v1/rutter/history/{subject}:
    get:
      operationId: listChangesByName
      tags: [diagnosis]
      summary: List the changes of a name
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: subject
          in: path
          required: true
          schema: { type: string }
          description: A service, `SERVICE@NODE`, a node, a key or a prefix. The first meaning that exists counts.
        - name: since
          in: query
          schema: { type: string }
          description: Returns the changes after this index or time, in the same forms as `at`.
        - name: limit
          in: query
          schema: { type: integer, minimum: 0 }
          description: The number of changes after which the list ends with the current write. The default is 100.
        - name: search
          in: query
          schema: { type: string }
          description: Returns only the changes whose text, names, fields or author contain each of these words.
      responses:
        "200":
          description: The changes, the newest first.
          content: { application/json: { schema: { $ref: "#/components/schemas/ChangeList" } } }

  /v1/rutter/diff:
    get:
      operationId: compareWithPast
      tags: [diagnosis]
      summary: Compare the present with the past
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past, subject]
      parameters:
        - name: since
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The index or time to compare with, in the same forms as `at`.
      responses:
        "200":
          description: The entries that differ, each with its last change.
          content: { application/json: { schema: { $ref: "#/components/schemas/ChangeList" } } }

  /v1/rutter/diff/{subject}:
    get:
      operationId: compareWithPastByName
      tags: [diagnosis]
      summary: Compare a name with its past
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: subject
          in: path
          required: true
          schema: { type: string }
          description: A service, `SERVICE@NODE`, a node, a key or a prefix. The first meaning that exists counts.
        - name: since
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The index or time to compare with, in the same forms as `at`.
      responses:
        "200":
          description: The entries that differ, each with its last change.
          content: { application/json: { schema: { $ref: "#/components/schemas/ChangeList" } } }

  /v1/rutter/blame:
    get:
      operationId: blame
      tags: [diagnosis]
      summary: Find who set each field
      description: One of `service`, `node`, `key`, `prefix`, `route` and `sessions` is required.
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past, subject]
      responses:
        "200":
          description: The present entries, with the author of each field.
          content: { application/json: { schema: { $ref: "#/components/schemas/BlamedRowList" } } }

  /v1/rutter/blame/{subject}:
    get:
      operationId: blameByName
      tags: [diagnosis]
      summary: Find who set each field of a name
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: subject
          in: path
          required: true
          schema: { type: string }
          description: A service, `SERVICE@NODE`, a node, a key or a prefix. The first meaning that exists counts.
      responses:
        "200":
          description: The present entries, with the author of each field.
          content: { application/json: { schema: { $ref: "#/components/schemas/BlamedRowList" } } }

  /v1/rutter/history-limits:
    get:
      operationId: readHistoryLimits
      tags: [diagnosis]
      summary: Read how much history is kept
      x-permissions: "`operator:read`."
      x-traits: [dc]
      responses:
        "200":
          description: The limits.
          content: { application/json: { schema: { $ref: "#/components/schemas/HistoryLimits" } } }

    put:
      operationId: setHistoryLimits
      tags: [diagnosis]
      summary: Set how much history is kept
      description: A limit that you leave out keeps its value.
      x-permissions: "`operator:write`."
      x-traits: [dc]
      parameters:
        - name: entries
          in: query
          schema: { type: integer, minimum: 1000, maximum: 1000000 }
          description: The most entries.
        - name: bytes
          in: query
          schema: { type: integer, minimum: 1048576, maximum: 268435456 }
          description: The most bytes.
        - name: age
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: The greatest age, from `1m` to `8784h`.
      responses:
        "200":
          description: The new limits.
          content: { application/json: { schema: { $ref: "#/components/schemas/HistoryLimits" } } }

  /v1/rutter/doctor:
    get:
      operationId: runDoctor
      tags: [diagnosis]
      summary: Search for mistakes
      x-permissions: Examines what `service:read` and `node:read` show. Clocks and connections need `operator:read`.
      x-traits: [dc, consistency]
      responses:
        "200":
          description: The report, whatever was found.
          content: { application/json: { schema: { $ref: "#/components/schemas/Doctor" } } }

  /v1/rutter/health:
    get:
      operationId: readClusterHealth
      tags: [diagnosis]
      summary: Read the health of the cluster
      description: This also works without a leader, with what the agent knows.
      x-permissions: "`operator:read`."
      parameters:
        - { name: service, in: query, schema: { type: string }, description: Limits `Findings` to the findings about this service. }
      responses:
        "200":
          description: The report, even if the cluster is unhealthy.
          content: { application/json: { schema: { $ref: "#/components/schemas/Health" } } }

  /v1/rutter/min-healthy/{service}:
    get:
      operationId: readMinHealthy
      tags: [diagnosis]
      summary: Read how many healthy instances a service needs
      x-permissions: "`service:read`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The minimum, or 0 if the service has none.
          content: { application/json: { schema: { type: integer } } }

    put:
      operationId: setMinHealthy
      tags: [diagnosis]
      summary: State how many healthy instances a service needs
      x-permissions: "`service:write`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - name: count
          in: query
          required: true
          schema: { type: integer, minimum: 0 }
          description: It holds until a new instance states another number. 0 withdraws the minimum.
      responses:
        "200":
          description: The minimum is stored.
          content: { application/json: { schema: { type: boolean } } }

  /v1/rutter/service-metrics:
    get:
      operationId: scrapeServiceMetrics
      tags: [diagnosis]
      summary: Count instances for Prometheus
      description: This fails without a leader, so that old counts do not pass for current ones.
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc]
      responses:
        "200":
          description: The gauges `rutter_service_instances` by service and status and `rutter_service_min_healthy`, for at most 20,000 services.
          content: { text/plain: {} }
