tags:
  - name: registration
    x-displayName: Registering services and checks
    description: >-
      An application registers at the agent on its own machine. The agent stores the registration, runs its checks and
      keeps the catalog up to date.

paths:
  /v1/agent/service/register:
    put:
      operationId: registerService
      tags: [registration]
      summary: Register an instance
      description: Creates the instance, or replaces the instance that has the same ID.
      x-permissions: >-
        `service:write` for the service, and for any service whose instance it replaces or is a proxy for.
      x-traits: [body]
      parameters:
        - name: replace-existing-checks
          in: query
          schema: { type: boolean }
          description: Removes the instance's checks that are not in this request.
        - name: heartbeat
          in: query
          schema: { type: string }
          description: >-
            Only in rutter. The ID of a TTL check in this request that `rutter run` keeps passing. If it expires, the program
            counts as lost.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/ServiceDefinition" } } }
      responses:
        "200":
          description: The agent has stored the registration.

  /v1/agent/service/deregister/{id}:
    put:
      operationId: deregisterService
      tags: [registration]
      summary: Deregister an instance
      x-permissions: "`service:write`. For a registration that is not in the catalog, `agent:write` is enough."
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string }
          description: The ID of the instance, not the name of its service.
      responses:
        "200":
          description: The instance, its checks and its sidecar are removed.
        "404":
          description: The agent has no such instance, or the instance belongs to a source.
          content: { text/plain: {} }

  /v1/agent/service/maintenance/{id}:
    put:
      operationId: setServiceMaintenance
      tags: [registration]
      summary: Put an instance into maintenance
      description: Maintenance is a critical check, so DNS and `?passing` leave the instance out.
      x-permissions: "`service:write`."
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: The ID of the instance. }
        - name: enable
          in: query
          required: true
          schema: { type: boolean }
          description: Whether maintenance begins or ends.
        - { name: reason, in: query, schema: { type: string }, description: A note for other operators. }
      responses:
        "200":
          description: The change is stored.
        "404":
          description: The agent has no such instance.
          content: { text/plain: {} }

  /v1/agent/services:
    get:
      operationId: listAgentServices
      tags: [registration]
      summary: List the agent's instances
      x-permissions: Shows only services with `service:read`.
      x-traits: [filter]
      responses:
        "200":
          description: The instances by their IDs.
          content:
            application/json:
              schema: { type: object, additionalProperties: { $ref: "#/components/schemas/AgentService" } }

  /v1/agent/service/{id}:
    get:
      operationId: readAgentService
      tags: [registration]
      summary: Read an instance of the agent
      x-permissions: "`service:read`."
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: The ID of the instance. }
        - name: hash
          in: query
          schema: { type: string }
          description: Waits until the instance's `ContentHash` differs from this value.
        - name: wait
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: The longest time to wait.
      responses:
        "200":
          description: The instance.
          content: { application/json: { schema: { $ref: "#/components/schemas/AgentService" } } }
        "404":
          description: The agent has no such instance.
          content: { text/plain: {} }

  /v1/agent/health/service/id/{id}:
    get:
      operationId: probeInstance
      tags: [registration]
      summary: Probe an instance
      description: The status code carries the health, so a load balancer can use this path as its check.
      x-permissions: "`service:read`."
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: The ID of the instance. }
        - name: format
          in: query
          schema: { type: string, enum: [text] }
          description: Returns only the status, as a word.
      responses:
        "200":
          description: All checks pass.
          content: { application/json: { schema: { $ref: "#/components/schemas/LocalHealth" } }, text/plain: {} }
        "404":
          description: The agent has no such instance.
          content: { application/json: { schema: { $ref: "#/components/schemas/LocalHealth" } }, text/plain: {} }
        "429":
          description: A check warns.
          content: { application/json: { schema: { $ref: "#/components/schemas/LocalHealth" } }, text/plain: {} }
        "503":
          description: A check is critical, or the instance is in maintenance.
          content: { application/json: { schema: { $ref: "#/components/schemas/LocalHealth" } }, text/plain: {} }

  /v1/agent/health/service/name/{service}:
    get:
      operationId: probeService
      tags: [registration]
      summary: Probe the local instances of a service
      description: The worst instance on this agent decides the status code.
      x-permissions: "`service:read`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - name: format
          in: query
          schema: { type: string, enum: [text] }
          description: Returns only the status, as a word.
      responses:
        "200":
          description: All checks pass.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/LocalHealth" } } }
            text/plain: {}
        "404":
          description: The agent has no instance of the service.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/LocalHealth" } } }
            text/plain: {}
        "429":
          description: A check warns.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/LocalHealth" } } }
            text/plain: {}
        "503":
          description: A check is critical, or an instance is in maintenance.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/LocalHealth" } } }
            text/plain: {}

  /v1/agent/checks:
    get:
      operationId: listAgentChecks
      tags: [registration]
      summary: List the agent's checks
      x-permissions: Shows only checks of services with `service:read`. The checks of the node need `node:read`.
      x-traits: [filter]
      responses:
        "200":
          description: The checks by their IDs.
          content:
            application/json: { schema: { type: object, additionalProperties: { $ref: "#/components/schemas/Check" } } }

  /v1/agent/check/register:
    put:
      operationId: registerCheck
      tags: [registration]
      summary: Register a check
      x-permissions: "`service:write` for a check of an instance, or `node:write` for a check of the node."
      x-traits: [body]
      parameters:
        - name: ending
          in: query
          schema: { type: string, enum: [crashed, stopped, finished, lost] }
          description: >-
            Only in rutter. The check reports how the program of the instance `ServiceID` has ended, and `Notes` has the cause.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              allOf: [{ $ref: "#/components/schemas/CheckDefinition" }]
              required: [Name]
              properties:
                Name: { type: string, minLength: 1, description: The name of the check. }
                ID: { type: string, description: Unique on this agent. The default is the name. }
                ServiceID:
                  type: string
                  description: The instance that is checked. Without it, the check applies to the whole node.
                Status:
                  $ref: "#/components/schemas/Status"
                  description: The status until the first result. The default is `critical`.
                Notes: { type: string, description: Free text for operators. }
      responses:
        "200":
          description: The agent has stored the check.
        "404":
          description: The agent has no instance with this `ServiceID`.
          content: { text/plain: {} }

  /v1/agent/check/deregister/{check}:
    put:
      operationId: deregisterCheck
      tags: [registration]
      summary: Deregister a check
      x-permissions: "`service:write` for a check of an instance, or `node:write` for a check of the node."
      parameters:
        - { name: check, in: path, required: true, schema: { type: string }, description: The ID of the check. }
      responses:
        "200":
          description: The check is removed.
        "404":
          description: The agent has no such check.
          content: { text/plain: {} }

  /v1/agent/check/pass/{check}:
    put:
      operationId: passCheck
      tags: [registration]
      summary: Report that a TTL check passes
      x-permissions: "`service:write` for a check of an instance, or `node:write` for a check of the node."
      parameters:
        - { name: check, in: path, required: true, schema: { type: string }, description: The ID of the check. }
        - { name: note, in: query, schema: { type: string }, description: The new output of the check. }
      responses:
        "200":
          description: The status is set, and the TTL starts again.
        "404":
          description: The agent has no such check.
          content: { text/plain: {} }

  /v1/agent/check/warn/{check}:
    put:
      operationId: warnCheck
      tags: [registration]
      summary: Report that a TTL check warns
      x-permissions: "`service:write` for a check of an instance, or `node:write` for a check of the node."
      parameters:
        - { name: check, in: path, required: true, schema: { type: string }, description: The ID of the check. }
        - { name: note, in: query, schema: { type: string }, description: The new output of the check. }
      responses:
        "200":
          description: The status is set, and the TTL starts again.
        "404":
          description: The agent has no such check.
          content: { text/plain: {} }

  /v1/agent/check/fail/{check}:
    put:
      operationId: failCheck
      tags: [registration]
      summary: Report that a TTL check fails
      x-permissions: "`service:write` for a check of an instance, or `node:write` for a check of the node."
      parameters:
        - { name: check, in: path, required: true, schema: { type: string }, description: The ID of the check. }
        - { name: note, in: query, schema: { type: string }, description: The new output of the check. }
      responses:
        "200":
          description: The status is set, and the TTL starts again.
        "404":
          description: The agent has no such check.
          content: { text/plain: {} }

  /v1/agent/check/update/{check}:
    put:
      operationId: updateCheck
      tags: [registration]
      summary: Report the status of a TTL check
      x-permissions: "`service:write` for a check of an instance, or `node:write` for a check of the node."
      x-traits: [body]
      parameters:
        - { name: check, in: path, required: true, schema: { type: string }, description: The ID of the check. }
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [Status]
              properties:
                Status: { $ref: "#/components/schemas/Status" }
                Output: { type: string, description: The new output of the check. }
      responses:
        "200":
          description: The status is set, and the TTL starts again.
        "404":
          description: The agent has no such check.
          content: { text/plain: {} }

components:
  schemas:
    Status: { description: The result of a check., type: string, enum: [passing, warning, critical] }

    InstanceSettings:
      description: The fields that an instance has both when you register it and when you read it.
      type: object
      properties:
        ID: { type: string, description: Unique on its node. The default is the name of the service. }
        Kind:
          type: string
          description: Empty for an ordinary service; otherwise `connect-proxy` or a kind of gateway.
        Tags: { type: [array, "null"], items: { type: string }, description: Labels by which clients select instances. }
        Address:
          type: string
          description: An IP address or a host name. If it is empty, clients use the address of the node.
        Port: { type: integer, description: "The port, or the number of the default port among `Ports`." }
        Ports:
          type: array
          items: { $ref: "#/components/schemas/NamedPort" }
          description: Several ports, of which one is the default.
        SocketPath: { type: string, description: "A unix socket, in place of an address and a port." }
        TaggedAddresses:
          type: object
          additionalProperties: { $ref: "#/components/schemas/ServiceAddress" }
          description: Further addresses, for example under `wan`.
        Meta: { type: [object, "null"], additionalProperties: { type: string } }
        Weights: { $ref: "#/components/schemas/Weights" }
        EnableTagOverride:
          type: boolean
          description: Whether the agent keeps tags that someone changes through the catalog.
        Locality: { $ref: "#/components/schemas/Locality" }
        Proxy: { type: object, description: "The settings of a mesh proxy. rutter stores them, but runs no proxy." }
        Connect:
          type: object
          description: >-
            `Native` marks an instance that needs no proxy. At an agent, `SidecarService` registers a proxy with it.

    ServiceDefinition:
      description: An instance as you register it at an agent.
      type: object
      allOf: [{ $ref: "#/components/schemas/InstanceSettings" }]
      required: [Name]
      properties:
        Name: { type: string, minLength: 1, description: The name of the service. }
        Check: { $ref: "#/components/schemas/ServiceCheck" }
        Checks: { type: array, items: { $ref: "#/components/schemas/ServiceCheck" } }

    ServiceCheck:
      description: A check that is registered together with its instance.
      type: object
      allOf: [{ $ref: "#/components/schemas/CheckDefinition" }]
      properties:
        CheckID:
          type: string
          description: The default is `service:ID`, followed by a number if there are several checks.
        Name: { type: string }
        Notes: { type: string, description: Free text for operators. }
        Status:
          $ref: "#/components/schemas/Status"
          description: The status until the first result. The default is `critical`.

    CheckDefinition:
      description: How a check runs. Give a `TTL`, an alias, or one target with an `Interval`.
      type: object
      properties:
        TTL:
          $ref: "#/components/schemas/Duration"
          description: The application reports the status itself. The check fails after this time without a report.
        Interval: { $ref: "#/components/schemas/Duration", description: The time between two runs. }
        Timeout: { $ref: "#/components/schemas/Duration", description: The longest time for one run. }
        DeregisterCriticalServiceAfter:
          $ref: "#/components/schemas/Duration"
          description: Removes the instance once the check has been critical for this long.
        HTTP: { type: string, description: "A URL to request. A status of 2xx passes, 429 warns, and any other fails." }
        Method: { type: string, description: The method of that request. }
        Header:
          type: [object, "null"]
          additionalProperties: { type: array, items: { type: string } }
          description: The headers of that request.
        Body: { type: string, description: The body of that request. }
        DisableRedirects: { type: boolean, description: Whether a redirect counts as the response. }
        TCP: { type: string, description: A host and port to connect to. }
        UDP: { type: string, description: A host and port to send a datagram to. }
        GRPC:
          type: string
          description: The host and port of a gRPC health service, optionally followed by `/SERVICE`.
        H2PING: { type: string, description: A host and port to send an HTTP/2 ping to. }
        TCPUseTLS: { type: boolean, description: Whether that kind of check uses TLS. }
        GRPCUseTLS: { type: boolean, description: Whether that kind of check uses TLS. }
        H2PingUseTLS: { type: boolean, description: Whether that kind of check uses TLS. }
        TLSServerName: { type: string, description: The name that the target's certificate must have. }
        TLSSkipVerify: { type: boolean, description: Accepts any certificate. }
        ScriptArgs:
          type: array
          items: { type: string }
          description: A program and its arguments, also accepted as `Args`. The agent needs `enable_script_checks`.
        DockerContainerID: { type: string, description: The container in which the program runs. }
        Shell: { type: string }
        AliasNode: { type: string, description: The node whose health this check repeats. }
        AliasService: { type: string, description: The ID of the instance whose health this check repeats. }
        OSService: { type: string, description: "Not supported: an agent rejects such a check." }
        OutputMaxSize: { type: integer, description: The most bytes of output that are kept. }
        SuccessBeforePassing: { type: integer, description: The number of results in a row before the status changes. }
        FailuresBeforeWarning: { type: integer, description: The number of results in a row before the status changes. }
        FailuresBeforeCritical:
          type: integer
          description: The number of results in a row before the status changes.

    AgentService:
      description: An instance as its agent knows it.
      type: object
      allOf: [{ $ref: "#/components/schemas/InstanceSettings" }]
      required: [Service, Datacenter]
      properties:
        Service: { type: string }
        Datacenter: { type: string }
        ContentHash:
          type: string
          description: Changes with the definition. Only a read of a single instance returns it.

    LocalHealth:
      description: An instance with its checks and the checks of its node.
      type: object
      required: [AggregatedStatus, Service, Checks]
      properties:
        AggregatedStatus: { type: string, enum: [passing, warning, critical, maintenance] }
        Service: { anyOf: [{ $ref: "#/components/schemas/AgentService" }, { type: "null" }] }
        Checks: { type: [array, "null"], items: { $ref: "#/components/schemas/Check" } }

    NamedPort:
      description: One of several ports of an instance.
      type: object
      properties:
        Name: { type: string }
        Port: { type: integer }
        Default: { type: boolean }

    ServiceAddress:
      description: A further address of an instance.
      type: object
      properties:
        Address: { type: string }
        Port: { type: integer }

    Weights:
      description: The share of traffic that an instance gets while it passes, and while it warns.
      type: object
      properties:
        Passing: { type: integer }
        Warning: { type: integer }

    Locality:
      description: The region and the availability zone.
      type: object
      properties:
        Region: { type: string }
        Zone: { type: string }
