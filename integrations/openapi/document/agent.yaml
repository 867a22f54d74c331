tags:
  - name: agent
    x-displayName: The agent
    description: These endpoints describe and control the agent that receives the request.

paths:
  /v1/rutter/ready:
    get:
      operationId: probeApi
      tags: [agent]
      summary: Probe whether the API is ready
      x-permissions: None.
      responses:
        "200":
          description: The node has the catalog and a leader. A server also has a vote, and a new load balancer its certificates.
          content: { text/plain: {} }
        "503":
          description: The node is not ready, and the text says why.
          content: { text/plain: {} }

  /v1/rutter/ready/dns:
    get:
      operationId: probeDns
      tags: [agent]
      summary: Probe whether DNS is ready
      x-permissions: None.
      responses:
        "200":
          description: The node can answer DNS queries, even if it has no leader.
          content: { text/plain: {} }
        "503":
          description: DNS is not ready, and the text says why.
          content: { text/plain: {} }

  /v1/rutter/openapi.json:
    get:
      operationId: readOpenApi
      tags: [agent]
      summary: Get the OpenAPI document
      x-permissions: None.
      responses:
        "200":
          description: This reference, for the agent's own version.
          content: { application/json: { schema: { type: object } } }

  /v1/agent/self:
    get:
      operationId: readAgent
      tags: [agent]
      summary: Describe the agent
      x-permissions: "`agent:read`."
      responses:
        "200":
          description: The agent's identity and state.
          content:
            application/json:
              schema:
                type: object
                required: [Config, DebugConfig, Coord, Member, Stats, Meta]
                properties:
                  Config:
                    type: object
                    required: [Datacenter, PrimaryDatacenter, NodeName, NodeID, Revision, Server, Version, BuildDate]
                    properties:
                      Datacenter: { type: string }
                      PrimaryDatacenter: { type: string }
                      NodeName: { type: string }
                      NodeID: { type: string }
                      Revision: { type: string }
                      Server: { type: boolean }
                      Version: { type: string }
                      BuildDate: { type: string }
                  DebugConfig: { type: object, description: The few settings that Consul's clients look for. }
                  Coord: { anyOf: [{ $ref: "#/components/schemas/Coordinate" }, { type: "null" }] }
                  Member: { $ref: "#/components/schemas/Member" }
                  Stats:
                    type: object
                    additionalProperties: { type: object, additionalProperties: { type: string } }
                    description: Figures by subsystem, all as strings.
                  Meta: { type: object, additionalProperties: { type: string } }
                  xDS: { type: object, description: Tells Consul's clients that no mesh proxy is supported. }

  /v1/agent/version:
    get:
      operationId: readVersion
      tags: [agent]
      summary: Read the version
      x-permissions: "`agent:read`."
      responses:
        "200":
          description: The version, as it is reported to Consul's clients.
          content:
            application/json:
              schema:
                type: object
                required: [HumanVersion, SHA, BuildDate, FIPS]
                properties:
                  HumanVersion: { type: string }
                  SHA: { type: string }
                  BuildDate: { type: string }
                  FIPS: { type: string, description: Always empty. }

  /v1/agent/host:
    get:
      operationId: readHost
      tags: [agent]
      summary: Describe the machine
      x-permissions: "`operator:read`."
      responses:
        "200":
          description: What the operating system reports.
          content:
            application/json:
              schema:
                type: object
                required: [Memory, CPU, Host, Disk, CollectionTime, Errors]
                properties:
                  Memory: { type: [object, "null"] }
                  CPU: { type: [array, "null"], items: { type: object } }
                  Host: { type: [object, "null"] }
                  Disk: { type: [object, "null"] }
                  CollectionTime: { type: integer, description: In nanoseconds since 1970. }
                  Errors: { type: [array, "null"], items: {}, description: What could not be read. }

  /v1/agent/members:
    get:
      operationId: listMembers
      tags: [agent]
      summary: List the members of the cluster
      x-permissions: Shows only nodes with `node:read`.
      x-traits: [filter]
      parameters:
        - name: wan
          in: query
          schema: { type: boolean, enum: [true] }
          description: Lists the servers of all datacenters. This parameter needs a value.
      responses:
        "200":
          description: The members that this agent knows by gossip.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Member" } } } }

  /v1/agent/metrics:
    get:
      operationId: readMetrics
      tags: [agent]
      summary: Read metrics in Consul's format
      x-permissions: "`agent:read`."
      parameters:
        - name: format
          in: query
          schema: { type: string, enum: [prometheus] }
          description: Returns the text format of Prometheus.
      responses:
        "200":
          description: The metrics.
          content:
            application/json:
              schema:
                type: object
                required: [Timestamp, Gauges, Points, Counters, Samples]
                properties:
                  Timestamp: { type: string }
                  Gauges:
                    type: array
                    items:
                      type: object
                      required: [Name, Value, Labels]
                      properties:
                        Name: { type: string }
                        Value: { type: number }
                        Labels: { type: object, additionalProperties: { type: string } }
                  Points: { type: array, items: {}, description: Always empty. }
                  Counters: { type: array, items: { $ref: "#/components/schemas/MetricSummary" } }
                  Samples: { type: array, items: { $ref: "#/components/schemas/MetricSummary" } }
            text/plain: {}

  /metrics:
    get:
      operationId: scrapeMetrics
      tags: [agent]
      summary: Read metrics for Prometheus
      x-permissions: "`agent:read`."
      responses:
        "200":
          description: The metrics, in the format that `Accept` asks for.
          content: { text/plain: {}, application/openmetrics-text: {} }

  /v1/agent/monitor:
    get:
      operationId: followLog
      tags: [agent]
      summary: Follow the log
      x-permissions: "`agent:read`."
      parameters:
        - name: loglevel
          in: query
          schema: { type: string, enum: [trace, debug, info, warn, error] }
          description: The default is `info`.
        - { name: logjson, in: query, schema: { type: boolean, enum: [true] }, description: Sends each line as JSON. }
      responses:
        "200":
          description: New lines of the log, until you close the connection.
          content: { text/plain: {} }

  /v1/agent/maintenance:
    put:
      operationId: setNodeMaintenance
      tags: [agent]
      summary: Put the node into maintenance
      description: Maintenance is a critical check of the node, so it takes all of the node's instances out of use.
      x-permissions: "`node:write`."
      parameters:
        - name: enable
          in: query
          required: true
          schema: { type: boolean }
          description: Whether maintenance begins or ends.
        - { name: reason, in: query, schema: { type: string }, description: A note for other operators. }
      responses:
        "200":
          description: The change is stored.

  /v1/agent/reload:
    put:
      operationId: reload
      tags: [agent]
      summary: Reload the configuration
      description: If a file is invalid, the status is 500 and nothing changes.
      x-permissions: "`agent:write`."
      responses:
        "200":
          description: The files are applied. Headers `X-Rutter-Warning` name what was not, such as keys that need a restart.

  /v1/rutter/restart:
    get:
      operationId: readStartId
      tags: [agent]
      summary: Identify the agent's current start
      x-permissions: "`agent:read`."
      responses:
        "200":
          description: A text that changes when the agent starts again.
          content: { text/plain: {} }
    put:
      operationId: restart
      tags: [agent]
      summary: Restart the agent without closing its ports
      description: If the next program could not start, the status is 500 and the agent keeps running.
      x-permissions: "`agent:write`."
      responses:
        "200":
          description: The restart has begun. It is complete when `GET` returns another text than this response.
          content: { text/plain: {} }

  /v1/agent/token/{use}:
    put:
      operationId: setAgentToken
      tags: [agent]
      summary: Set a token of the agent
      x-permissions: "`agent:write`."
      x-traits: [acl, body]
      parameters:
        - name: use
          in: path
          required: true
          schema:
            type: string
            enum: [default, agent, dns, agent_recovery, config_file_service_registration, replication]
          description: What the agent uses the token for.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                Token: { type: string, description: The secret of the token. }
      responses:
        "200":
          description: The agent uses the token.
        "404":
          description: There is no such use.
          content: { text/plain: {} }

  /v1/agent/join/{address}:
    put:
      operationId: join
      tags: [agent]
      summary: Join a cluster
      x-permissions: "`agent:write`."
      parameters:
        - name: address
          in: path
          required: true
          schema: { type: string }
          description: The IP address or host name of a member, optionally with its gossip port.
        - name: wan
          in: query
          schema: { type: boolean, enum: [true] }
          description: Joins a server of another datacenter. This parameter needs a value.
      responses:
        "200":
          description: The agent has joined.

  /v1/agent/leave:
    put:
      operationId: leave
      tags: [agent]
      summary: Leave the cluster and stop
      description: A server refuses if the other live servers would not be a majority.
      x-permissions: "`agent:write`."
      responses:
        "200":
          description: The agent has left, and its process ends.

  /v1/agent/force-leave/{node}:
    put:
      operationId: forceLeave
      tags: [agent]
      summary: Declare that a failed member has left
      x-permissions: "`operator:write`."
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
        - name: prune
          in: query
          schema: { type: boolean, enum: [true] }
          description: Also removes it from the list of members.
        - name: wan
          in: query
          schema: { type: boolean, enum: [true] }
          description: Means a server among those of all datacenters, named `NODE.DATACENTER`.
      responses:
        "200":
          description: The member has left, unless it is alive.

components:
  schemas:
    Member:
      description: A node as gossip knows it.
      type: object
      required:
        [Name, Addr, Port, Tags, Status, ProtocolMin, ProtocolMax, ProtocolCur, DelegateMin, DelegateMax, DelegateCur]
      properties:
        Name: { type: string }
        Addr: { type: string }
        Port: { type: integer, description: Its gossip port. }
        Tags: { type: object, additionalProperties: { type: string }, description: A server has the `role` `consul`. }
        Status: { type: integer, description: "1 is alive, 2 leaving, 3 left and 4 failed." }
        ProtocolMin: { type: integer, description: A constant for Consul's clients. }
        ProtocolMax: { type: integer, description: A constant for Consul's clients. }
        ProtocolCur: { type: integer, description: A constant for Consul's clients. }
        DelegateMin: { type: integer, description: A constant for Consul's clients. }
        DelegateMax: { type: integer, description: A constant for Consul's clients. }
        DelegateCur: { type: integer, description: A constant for Consul's clients. }

    MetricSummary:
      description: A summary of the values of one metric.
      type: object
      required: [Name, Count, Rate, Sum, Min, Max, Mean, Stddev, Labels]
      properties:
        Name: { type: string }
        Count: { type: integer }
        Rate: { type: number }
        Sum: { type: number }
        Min: { type: number }
        Max: { type: number }
        Mean: { type: number }
        Stddev: { type: number }
        Labels: { type: object, additionalProperties: { type: string } }
