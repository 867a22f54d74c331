tags:
  - name: operator
    x-displayName: Servers and backups
    description: >-
      Use these endpoints to look after the servers of a datacenter, to back up their data, and to read network
      coordinates.

paths:
  /v1/status/leader:
    get:
      operationId: readLeader
      tags: [operator]
      summary: Find the leader
      x-permissions: None.
      x-traits: [dc]
      responses:
        "200":
          description: The leader's address and port, or an empty string if there is no leader.
          content: { application/json: { schema: { type: string } } }

  /v1/status/peers:
    get:
      operationId: listPeers
      tags: [operator]
      summary: List the addresses of the servers
      x-permissions: None.
      x-traits: [dc]
      responses:
        "200":
          description: The addresses with their ports.
          content: { application/json: { schema: { type: array, items: { type: string } } } }

  /v1/snapshot:
    get:
      operationId: saveSnapshot
      tags: [operator]
      summary: Save a backup
      x-permissions: "`acl:write`."
      x-traits: [dc, consistency]
      parameters:
        - name: X-Rutter-Backup-Secret
          in: header
          schema: { type: string }
          description: Encrypts the archive in place of the recovery secret.
      responses:
        "200":
          description: The archive. It contains the secrets of all tokens, encrypted if there is a secret.
          content: { application/x-gzip: { schema: { type: string, format: binary } } }

    put:
      operationId: restoreSnapshot
      tags: [operator]
      summary: Restore a backup
      x-permissions: "`acl:write`."
      x-traits: [dc, body]
      parameters:
        - name: force
          in: query
          schema: { type: boolean }
          description: Also accepts an archive of another cluster, or one that lowers the cluster's protection.
        - name: X-Rutter-Backup-Secret
          in: header
          schema: { type: string }
          description: The secret with which the archive was saved.
      requestBody:
        description: An archive that rutter has saved.
        required: true
        content: { application/octet-stream: { schema: { type: string, format: binary } } }
      responses:
        "200":
          description: The data is replaced. The header `X-Rutter-Warning` reports anything that needs your attention.

  /v1/operator/raft/configuration:
    get:
      operationId: listServers
      tags: [operator]
      summary: List the servers
      x-permissions: "`operator:read`."
      x-traits: [dc]
      parameters:
        - name: stale
          in: query
          schema: { type: boolean, enum: [true] }
          description: Responds without asking the leader.
      responses:
        "200":
          description: The servers that replicate the log.
          content:
            application/json:
              schema:
                type: object
                required: [Servers, Index]
                properties:
                  Servers:
                    type: array
                    items:
                      type: object
                      required: [ID, Node, Address, Leader, Voter, ProtocolVersion, LastIndex]
                      properties:
                        ID: { type: string }
                        Node: { type: string }
                        Address: { type: string }
                        Leader: { type: boolean }
                        Voter: { type: boolean }
                        ProtocolVersion: { type: string }
                        LastIndex: { type: integer, minimum: 0, description: The index of its last log entry. }
                  Index: { type: integer, description: Always 0. }

  /v1/operator/raft/peer:
    delete:
      operationId: removeServer
      tags: [operator]
      summary: Remove a server
      description: Give either `id` or `address`. You cannot remove the only server.
      x-permissions: "`operator:write`."
      x-traits: [dc]
      parameters:
        - { name: id, in: query, schema: { type: string }, description: The ID of the server. }
        - { name: address, in: query, schema: { type: string }, description: Its IP address and port. }
      responses:
        "200":
          description: The server is removed.

  /v1/operator/raft/transfer-leader:
    post:
      operationId: transferLeadership
      tags: [operator]
      summary: Make another server the leader
      x-permissions: "`operator:write`."
      x-traits: [dc]
      parameters:
        - name: id
          in: query
          schema: { type: string }
          description: The ID of the new leader. The default is the server that has caught up best.
      responses:
        "200":
          description: The leadership is transferred.
          content:
            application/json:
              schema:
                type: object
                required: [Success]
                properties:
                  Success: { type: boolean }

  /v1/operator/autopilot/configuration:
    get:
      operationId: readAutopilot
      tags: [operator]
      summary: Read the settings of autopilot
      x-permissions: "`operator:read`."
      x-traits: [dc]
      parameters:
        - name: stale
          in: query
          schema: { type: boolean, enum: [true] }
          description: Responds without asking the leader.
      responses:
        "200":
          description: The settings.
          content: { application/json: { schema: { $ref: "#/components/schemas/Autopilot" } } }

    put:
      operationId: setAutopilot
      tags: [operator]
      summary: Replace the settings of autopilot
      x-permissions: "`operator:write`."
      x-traits: [dc, body]
      parameters:
        - name: cas
          in: query
          schema: { type: integer, minimum: 0 }
          description: Writes only if the stored `ModifyIndex` has this value.
      requestBody:
        description: A field that you leave out gets its default.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Autopilot" } } }
      responses:
        "200":
          description: Whether the settings were written.
          content: { application/json: { schema: { type: boolean } } }

  /v1/operator/autopilot/health:
    get:
      operationId: readAutopilotHealth
      tags: [operator]
      summary: Probe the servers
      x-permissions: "`operator:read`."
      x-traits: [dc]
      responses:
        "200":
          description: All servers are healthy.
          content: { application/json: { schema: { $ref: "#/components/schemas/AutopilotHealth" } } }
        "429":
          description: A server is unhealthy.
          content: { application/json: { schema: { $ref: "#/components/schemas/AutopilotHealth" } }, text/plain: {} }

  /v1/operator/autopilot/state:
    get:
      operationId: readAutopilotState
      tags: [operator]
      summary: Read the state of autopilot
      x-permissions: "`operator:read`."
      x-traits: [dc]
      responses:
        "200":
          description: The state, even if a server is unhealthy.
          content:
            application/json:
              schema:
                type: object
                required: [Healthy, FailureTolerance, OptimisticFailureTolerance, Leader, Voters, Servers]
                properties:
                  Healthy: { type: boolean }
                  FailureTolerance: { type: integer, description: How many more servers can fail without an outage. }
                  OptimisticFailureTolerance: { type: integer }
                  Leader: { type: string, description: The ID of the leader. }
                  Voters: { type: array, items: { type: string } }
                  Servers:
                    description: The servers by their IDs.
                    type: object
                    additionalProperties:
                      type: object
                      allOf: [{ $ref: "#/components/schemas/ServerHealth" }]
                      required: [Status, NodeStatus, NodeType, ReadReplica, Meta]
                      properties:
                        Status: { type: string, enum: [leader, voter, non-voter] }
                        NodeStatus: { type: string }
                        NodeType: { type: string }
                        ReadReplica: { type: boolean }
                        Meta: { type: object, additionalProperties: { type: string } }

  /v1/operator/usage:
    get:
      operationId: readUsage
      tags: [operator]
      summary: Count nodes, services and instances
      x-permissions: "`operator:read`."
      x-traits: [dc, consistency, blocking]
      responses:
        "200":
          description: The counts.
          content:
            application/json:
              schema:
                type: object
                allOf: [{ $ref: "#/components/schemas/ReadMetadata" }]
                required: [Usage]
                properties:
                  Usage:
                    description: The key is the name of the datacenter.
                    type: object
                    additionalProperties:
                      type: object
                      required: [Nodes, Services, ServiceInstances, ConnectServiceInstances, BillableServiceInstances]
                      properties:
                        Nodes: { type: integer }
                        Services: { type: integer }
                        ServiceInstances: { type: integer }
                        ConnectServiceInstances:
                          type: object
                          additionalProperties: { type: integer }
                          description: The mesh instances by kind.
                        BillableServiceInstances:
                          type: integer
                          description: The instances that are neither proxies, gateways nor servers.

  /v1/rutter/digest:
    get:
      operationId: readDigest
      tags: [operator]
      summary: Compute a digest of a server's data
      description: >-
        Servers with the same version and index must have the same digest. This takes as long as writing a snapshot, and a
        client agent refuses it.
      x-permissions: "`operator:read`."
      x-traits: [dc, consistency]
      responses:
        "200":
          description: The digest.
          content: { application/json: { schema: { $ref: "#/components/schemas/Digest" } } }

  /v1/rutter/recovery-secret:
    put:
      operationId: replaceRecoverySecret
      tags: [operator]
      summary: Replace the recovery secret on the servers of this datacenter
      description: Only servers accept this request, because a client agent must not learn the secret.
      x-permissions: "`acl:write`."
      x-traits: [body]
      parameters:
        - name: dry-run
          in: query
          schema: { type: boolean }
          description: Only checks that enough servers are reachable, and ignores the body.
      requestBody:
        description: The new secret.
        content: { application/json: { schema: { $ref: "#/components/schemas/RecoverySecretChange" } } }
      responses:
        "200":
          description: Most servers have stored the secret.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/RecoverySecretHolder" } }

  /v1/rutter/reset-time:
    put:
      operationId: resetTime
      tags: [operator]
      summary: Set the cluster's time to the servers' clocks
      x-permissions: "`operator:write`."
      responses:
        "200":
          description: The time is set.
          content: { application/json: { schema: { $ref: "#/components/schemas/ClusterTime" } } }

  /v1/rutter/allow-join:
    put:
      operationId: allowJoin
      tags: [operator]
      summary: Let servers join a cluster that an older version created
      x-permissions: "`operator:write`."
      responses:
        "200":
          description: Other servers can join.

  /v1/coordinate/datacenters:
    get:
      operationId: listServerCoordinates
      tags: [operator]
      summary: List the coordinates of all datacenters
      x-permissions: Shows only nodes with `node:read`.
      x-traits: [coordinates]
      responses:
        "200":
          description: The servers of each datacenter.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [Datacenter, AreaID, Coordinates]
                  properties:
                    Datacenter: { type: string }
                    AreaID: { type: string }
                    Coordinates: { type: array, items: { $ref: "#/components/schemas/NodeCoordinate" } }

  /v1/coordinate/nodes:
    get:
      operationId: listCoordinates
      tags: [operator]
      summary: List the coordinates of nodes
      x-permissions: Shows only nodes with `node:read`.
      x-traits: [dc, consistency, blocking, coordinates]
      parameters:
        - { name: segment, in: query, schema: { type: string }, description: Returns only this network segment. }
      responses:
        "200":
          description: The coordinates.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/NodeCoordinate" } } }

  /v1/coordinate/node/{node}:
    get:
      operationId: readCoordinate
      tags: [operator]
      summary: Read the coordinate of a node
      x-permissions: "`node:read`."
      x-traits: [dc, consistency, blocking, coordinates]
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
        - { name: segment, in: query, schema: { type: string }, description: Returns only this network segment. }
      responses:
        "200":
          description: One coordinate for each segment.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/NodeCoordinate" } } }
        "404":
          description: The node has no coordinate.

  /v1/coordinate/update:
    put:
      operationId: setCoordinate
      tags: [operator]
      summary: Set the coordinate of a node
      x-permissions: "`node:write`."
      x-traits: [dc, coordinates, body]
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/NodeCoordinate" } } }
      responses:
        "200":
          description: The coordinate is stored, unless the node is unknown.

components:
  schemas:
    Autopilot:
      description: When servers count as healthy, get a vote and are removed.
      type: object
      properties:
        CleanupDeadServers: { type: boolean, description: Whether failed servers are removed. }
        LastContactThreshold:
          $ref: "#/components/schemas/Duration"
          description: A server is unhealthy after this time, plus two seconds, without contact with the leader.
        MaxTrailingLogs:
          type: integer
          minimum: 0
          description: The most log entries that a healthy server may lack.
        MinQuorum:
          type: integer
          minimum: 0
          description: The fewest voters that a removal leaves. At least three always remain.
        ServerStabilizationTime:
          $ref: "#/components/schemas/Duration"
          description: How long a new server must be healthy before it votes.
        RedundancyZoneTag: { type: string }
        UpgradeVersionTag: { type: string }
        DisableUpgradeMigration: { type: boolean }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    ServerHealth:
      description: How well a server keeps up with the leader.
      type: object
      required: [ID, Name, Address, Version, LastContact, LastTerm, LastIndex, Healthy, StableSince]
      properties:
        ID: { type: string }
        Name: { type: string }
        Address: { type: string }
        Version: { type: string }
        LastContact:
          type: string
          description: The time since its last contact with the leader; negative if there was none.
        LastTerm: { type: integer, minimum: 0 }
        LastIndex: { type: integer, minimum: 0 }
        Healthy: { type: boolean }
        StableSince: { type: string, format: date-time }

    AutopilotHealth:
      description: The health of all servers.
      type: object
      required: [Healthy, FailureTolerance, Servers]
      properties:
        Healthy: { type: boolean }
        FailureTolerance: { type: integer, description: How many more servers can fail without an outage. }
        Servers:
          type: array
          items:
            type: object
            allOf: [{ $ref: "#/components/schemas/ServerHealth" }]
            required: [SerfStatus, Leader, Voter]
            properties:
              SerfStatus: { type: string, description: "Its status in gossip, such as `alive` or `failed`." }
              Leader: { type: boolean }
              Voter: { type: boolean }

    NodeCoordinate:
      description: The coordinate of a node.
      type: object
      required: [Node, Coord]
      properties:
        Node: { type: string }
        Segment: { type: string }
        Coord: { $ref: "#/components/schemas/Coordinate" }

    Coordinate:
      description: A position from which round-trip times are estimated, in seconds.
      type: object
      required: [Vec]
      properties:
        Vec: { type: array, items: { type: number }, minItems: 8, maxItems: 8, description: Eight numbers. }
        Error: { type: number }
        Adjustment: { type: number }
        Height: { type: number }
