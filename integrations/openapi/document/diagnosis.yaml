tags:
  - name: diagnosis
    x-displayName: Explanations and history
    description: >-
      These endpoints tell you why an instance is served or not, what has changed, and what needs your attention. The
      commands `why`, `history`, `diff`, `blame` and `doctor` print their results.

paths:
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
      responses:
        "200":
          description: The changes, the newest first.
          content: { application/json: { schema: { $ref: "#/components/schemas/Changes" } } }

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
      responses:
        "200":
          description: The changes, the newest first.
          content: { application/json: { schema: { $ref: "#/components/schemas/Changes" } } }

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
          content: { application/json: { schema: { $ref: "#/components/schemas/Changes" } } }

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
          content: { application/json: { schema: { $ref: "#/components/schemas/Changes" } } }

  /v1/rutter/blame:
    get:
      operationId: blame
      tags: [diagnosis]
      summary: Find who set each field
      description: One of `service`, `node`, `key`, `prefix` and `sessions` is required.
      x-permissions: >-
        Shows only entries that you may read. A single name needs `service:read`, `node:read` or `key:read`.
      x-traits: [dc, consistency, blocking, past, subject]
      responses:
        "200":
          description: The present entries, with the author of each field.
          content: { application/json: { schema: { $ref: "#/components/schemas/Blame" } } }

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
          content: { application/json: { schema: { $ref: "#/components/schemas/Blame" } } }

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
          content:
            application/json:
              schema:
                type: object
                required: [Problems, Notes, Skipped, Findings]
                properties:
                  Problems: { type: integer, description: The number of findings of this severity. }
                  Notes: { type: integer, description: The number of findings of this severity. }
                  Skipped:
                    type: array
                    items: { type: string }
                    description: >-
                      What could not be examined: `catalog`, `dns`, `clocks`, or entries that are `hidden` from the
                      token.
                  Findings:
                    description: At most 1,000 of each kind.
                    type: array
                    items:
                      type: object
                      required: [Severity, Kind, Service, Node, Instance, Text, Advice]
                      properties:
                        Severity: { type: string, enum: [problem, note] }
                        Kind: { type: string, description: "A fixed word for programs, such as `dns-name`." }
                        Service: { type: string, description: "What the finding is about, or empty." }
                        Node: { type: string, description: "What the finding is about, or empty." }
                        Instance: { type: string, description: "What the finding is about, or empty." }
                        Text: { type: string, description: A description for people. }
                        Advice: { type: string, description: What you can do about it. }

  /v1/rutter/health:
    get:
      operationId: readClusterHealth
      tags: [diagnosis]
      summary: Read the health of the cluster
      description: This also works without a leader, with what the agent knows.
      x-permissions: "`operator:read`."
      responses:
        "200":
          description: The report, even if the cluster is unhealthy.
          content:
            application/json:
              schema:
                type: object
                required: [Leader, FailureTolerance, Servers, Members, Findings]
                properties:
                  Leader: { type: [string, "null"], description: The name of the leader. }
                  FailureTolerance: { type: integer, description: How many more servers can fail without an outage. }
                  Servers:
                    type: array
                    items:
                      type: object
                      required:
                        [Name, Address, Status, NodeStatus, Healthy, LastContactSeconds, EntriesBehind, DiskFreeBytes]
                      properties:
                        Name: { type: string }
                        Address: { type: string }
                        Status: { type: string, enum: [leader, voter, non-voter] }
                        NodeStatus: { type: string, description: "Its status in gossip, such as `alive` or `failed`." }
                        Healthy: { type: boolean }
                        LastContactSeconds:
                          type: [number, "null"]
                          description: The time since its last contact with the leader.
                        EntriesBehind:
                          type: [integer, "null"]
                          description: How many of the leader's log entries it lacks.
                        DiskFreeBytes: { type: [integer, "null"] }
                  Members:
                    description: The number of members in each state.
                    type: object
                    required: [Alive, Failed, Left]
                    properties:
                      Alive: { type: integer }
                      Failed: { type: integer }
                      Left: { type: integer }
                  Findings:
                    type: array
                    items:
                      type: object
                      required: [Kind, Urgency, Text, Nodes, Remedy]
                      properties:
                        Kind: { type: string, description: A fixed word for programs. }
                        Urgency: { type: string }
                        Text: { type: string, description: A description for people. }
                        Nodes:
                          type: array
                          items: { type: string }
                          description: At most five of the affected nodes.
                        Remedy: { type: string, description: What you can do about it. }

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
          description: The gauge `rutter_service_instances` by service and status, for at most 20,000 services.
          content: { text/plain: {} }

components:
  schemas:
    Explanation:
      description: Why the instances behind a name are served or withheld.
      type: object
      required: [Kind, Name, Tag, Node, Index, Doors, Instances, Unsynced, Gone]
      properties:
        Kind: { type: string, enum: [service, node, name], description: What the name was taken for. }
        Name: { type: string }
        Tag: { type: string }
        Node: { type: string }
        Index: { type: integer, minimum: 0, description: The index of the state that is explained. }
        Agent: { type: string, description: The node that responded. }
        MayHide: { type: boolean, description: Whether ACLs may hide services or nodes from your token. }
        Absence:
          description: Why there are no instances.
          type: object
          required: [Name, Text]
          properties:
            Name: { type: string }
            Text: { type: string, description: A description for people. }
        Nearest: { type: string, description: "The most similar name, if this name does not exist." }
        Elsewhere:
          description: The nodes that have the service, if the requested node does not.
          type: object
          required: [Nodes, Count]
          properties:
            Nodes: { type: array, items: { type: string } }
            Count: { type: integer }
        Registered: { $ref: "#/components/schemas/Trace", description: "For a node: who registered it." }
        Owner: { type: string, description: Only for a node. }
        Address: { type: string, description: Only for a node. }
        Checks:
          type: array
          items: { $ref: "#/components/schemas/ExplainedCheck" }
          description: "For a node: its own checks."
        Denied:
          description: The permissions that the token of a protocol lacks.
          type: array
          items:
            type: object
            required: [Protocol, Right, Reason]
            properties:
              Protocol: { type: string }
              Right: { type: string }
              Reason: { type: string, description: "The deciding rule, if you may read ACLs." }
        DeniedToProxies:
          description: The permissions that the token of a sink for HAProxy or virtual IPs lacks at this agent.
          type: array
          items:
            type: object
            required: [Sink, Right, Reason]
            properties:
              Sink: { type: string, description: The sink as `KIND/NAME`. }
              Right: { type: string }
              Reason: { type: string, description: "The deciding rule, if you may read ACLs." }
        Warnings:
          type: array
          items: { type: string }
          description: What is wrong with the names and addresses that sources have given.
        Clients:
          description: The clients to which this agent pushes the service, for example by xDS.
          type: array
          items:
            type: object
            required: [Protocol, ID, Address, Name, Version, RejectedVersion, Current, Error, Text]
            properties:
              Protocol: { type: string }
              ID: { type: string }
              Address: { type: string }
              Name: { type: string }
              Version: { type: [integer, "null"] }
              RejectedVersion: { type: [integer, "null"] }
              Current: { type: boolean }
              Error: { type: [string, "null"] }
              Problem: { type: string, description: Why the client is refused or gets nothing. }
              Text: { type: string, description: A description for people. }
        Doors:
          description: The response of each protocol as a whole.
          type: array
          items:
            type: object
            required: [Door, Asked, Served, Instances]
            properties:
              Door: { type: string, enum: [dns, http] }
              Asked: { type: string, description: The query that is explained. }
              Served: { type: integer, description: The number of instances that the response is made from. }
              Instances: { type: integer, description: The number of all instances. }
              Code: { type: string, description: The DNS response code. }
              Records: { type: integer, description: The number of records in the DNS answer. }
              Reason: { type: string, description: Why the response is empty or incomplete. }
              Preference:
                description: How DNS prefers the agent's availability zone.
                type: object
                required: [AvailabilityZone, Near, NearWithheld, Far, MinInstances, SpillsOver, Text]
                properties:
                  AvailabilityZone: { type: string }
                  Near: { type: integer }
                  NearWithheld: { type: integer }
                  Far: { type: integer }
                  MinInstances: { type: integer }
                  SpillsOver: { type: boolean, description: Whether instances of other zones are served too. }
                  Text: { type: string, description: A description for people. }
        Instances: { type: array, items: { $ref: "#/components/schemas/ExplainedInstance" } }
        Unsynced:
          type: array
          items: { $ref: "#/components/schemas/ExplainedInstance" }
          description: Instances that this agent has, but the catalog does not.
        Gone:
          description: Instances that were removed.
          type: array
          items:
            type: object
            required: [ID, Node, Owner, Removed]
            properties:
              ID: { type: string }
              Node: { type: string }
              Owner: { type: string, description: "The agent, source or API that maintains it." }
              Removed: { $ref: "#/components/schemas/Trace" }
        MoreClients: { type: integer, description: The number that were left out. }
        MoreInstances: { type: integer, description: The number that were left out. }
        MoreServices: { type: integer, description: The number that were left out. }
        MoreUnsynced: { type: integer, description: The number that were left out. }

    ExplainedInstance:
      description: An instance with the verdict of each protocol.
      type: object
      required: [ID, Node, Service, Address, Port, Tags, Owner, Checks, Verdicts]
      properties:
        ID: { type: string }
        Node: { type: string }
        Service: { type: string }
        Address: { type: string }
        Port: { type: integer }
        Ports: { type: array, items: { $ref: "#/components/schemas/NamedPort" } }
        Tags: { type: array, items: { type: string } }
        AvailabilityZone: { type: string }
        Near: { type: boolean, description: Whether it is in the zone that DNS prefers. }
        Owner: { type: string, description: "The agent, source or API that maintains it." }
        Registered: { $ref: "#/components/schemas/Trace" }
        Changed: { $ref: "#/components/schemas/Trace" }
        Held:
          description: Present while the loss guard keeps an instance that its source no longer lists.
          type: object
          required: [Text, Since, Until]
          properties:
            Text: { type: string, description: A description for people. }
            Since: { type: string }
            Until: { type: string }
        Checks: { type: array, items: { $ref: "#/components/schemas/ExplainedCheck" } }
        MoreChecks: { type: integer, description: The number that were left out. }
        Verdicts:
          type: array
          items:
            type: object
            required: [Door, Served, Causes]
            properties:
              Door:
                type: string
                description: "`dns`, `http`, or `catalog` for an instance that only its agent has."
              Served: { type: boolean }
              Causes:
                description: Why the instance is withheld.
                type: array
                items:
                  type: object
                  required: [Name, Text, Remedy]
                  properties:
                    Name: { type: string, description: A fixed word for programs. }
                    Text: { type: string, description: A description for people. }
                    Remedy: { type: string, description: What you can do about it. }
                    Output: { type: string, description: The output of the check. }
                    Requests:
                      description: The remedy as requests to this API.
                      type: array
                      items:
                        type: object
                        required: [Method, Path]
                        properties:
                          Method: { type: string }
                          Path: { type: string }
                          Body: {}
                          Node: { type: string, description: The node whose agent must get the request. }
              MoreCauses: { type: integer, description: The number that were left out. }
        Edges:
          description: What the proxies of this agent's sinks do with the instance.
          type: array
          items:
            type: object
            required: [Sink, Server, Served, State, LastCheck, Complaints]
            properties:
              Sink: { type: string }
              Server: { type: string }
              Served: { type: boolean }
              State: { type: string }
              LastCheck: { type: string }
              Complaints: { type: array, items: { type: string } }

    ExplainedCheck:
      description: A check in an explanation.
      type: object
      required: [CheckID, OfNode, Status, Output, Since, Owner]
      properties:
        CheckID: { type: string }
        OfNode: { type: boolean, description: Whether it applies to the whole node. }
        Status: { type: string }
        Output: { type: string }
        Since: { type: integer, minimum: 0, description: The index of its last change. }
        Owner: { type: string, description: "The agent, source or API that maintains it." }

    Trace:
      description: Who made a change, and when.
      type: object
      required: [Index]
      properties:
        Index: { type: integer, minimum: 0, description: The index of the change. }
        Time: { type: string, format: date-time }
        Actor: { type: string, description: "The author, for example the accessor ID of a token." }
        ActorDescription: { type: string, description: "The description of that token, if you may read tokens." }
        Door: { type: string, enum: [http, agent, leader], description: How the change arrived. }
        Remote: { type: string, description: The address of the client. }
        Request: { type: string, description: The `X-Rutter-Request-Id` of the request. }
        Beyond: { type: string, description: "If the change is older than the history: how far the history reaches." }

    HistoryWindow:
      description: The part of the history that a response covers.
      type: object
      required: [Subject, Since, Index, OldestIndex, OldestTime, More]
      properties:
        Subject: { type: string, enum: [service, node, key, prefix, sessions, everything] }
        Since: { type: integer, minimum: 0, description: Changes after this index are included. }
        Index: { type: integer, minimum: 0, description: Changes up to this index are included. }
        OldestIndex: { type: integer, minimum: 0, description: The oldest state that the history reaches. }
        OldestTime: { type: string, format: date-time }
        More: { type: boolean, description: Whether rows were left out because of their number. }
        IsUnknown: { type: boolean, description: Whether the name has neither entries nor changes that you may read. }
        Nearest: { type: string, description: "The most similar name, if the name is unknown." }

    HistoryRow:
      description: Identifies a version of an entry.
      type: object
      required: [Kind, Name, ModifyIndex]
      properties:
        Kind: { type: string, description: "`node`, `instance`, `check`, `key`, `session`, `query` or `config`." }
        Name: { type: string }
        Node: { type: string }
        Service: { type: string }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    Changes:
      description: A list of changes.
      type: object
      allOf: [{ $ref: "#/components/schemas/HistoryWindow" }]
      required: [Rows]
      properties:
        Rows:
          type: array
          items:
            type: object
            allOf: [{ $ref: "#/components/schemas/Trace" }, { $ref: "#/components/schemas/HistoryRow" }]
            required: [Action, Fields]
            properties:
              Action: { type: string, enum: [created, changed, removed] }
              Fields:
                type: array
                items:
                  type: object
                  required: [Name, Before, After]
                  properties:
                    Name: { type: string }
                    Before: { type: [string, "null"] }
                    After: { type: [string, "null"] }

    Blame:
      description: Entries with the author of each field.
      type: object
      allOf: [{ $ref: "#/components/schemas/HistoryWindow" }]
      required: [Rows]
      properties:
        Rows:
          type: array
          items:
            type: object
            allOf: [{ $ref: "#/components/schemas/HistoryRow" }]
            required: [Fields]
            properties:
              Fields:
                type: array
                items:
                  type: object
                  required: [Name, Value, Set]
                  properties:
                    Name: { type: string }
                    Value: { type: string }
                    Set:
                      anyOf: [{ $ref: "#/components/schemas/Trace" }, { type: "null" }]
                      description: "`null` if the value is older than the history."

    HistoryLimits:
      description: The history drops its oldest entries when it exceeds one of these limits.
      type: object
      required: [Entries, Bytes, Age]
      properties:
        Entries: { type: integer }
        Bytes: { type: integer }
        Age: { $ref: "#/components/schemas/Duration" }
