tags:
  - name: health
    x-displayName: Health
    description: These endpoints return instances together with their checks. Most clients need only the first one.

paths:
  /v1/health/service/{service}:
    get:
      operationId: findInstances
      tags: [health]
      summary: Find the instances of a service
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter, tag, node-meta, near, cached]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - name: passing
          in: query
          schema: { type: boolean }
          description: Returns only the instances whose checks all pass.
      responses:
        "200":
          description: The instances. The list is empty for an unknown service.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/InstanceHealth" } } }

  /v1/health/connect/{service}:
    get:
      operationId: findMeshInstances
      tags: [health]
      summary: Find the mesh endpoints of a service
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter, tag, node-meta, near]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - name: passing
          in: query
          schema: { type: boolean }
          description: Returns only the instances whose checks all pass.
      responses:
        "200":
          description: The service's proxies, and its instances with `Connect.Native`.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/InstanceHealth" } } }

  /v1/health/node/{node}:
    get:
      operationId: listNodeChecks
      tags: [health]
      summary: List the checks on a node
      x-permissions: Shows only checks with `node:read` for their node and `service:read` for their service.
      x-traits: [dc, consistency, blocking, past, filter]
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
      responses:
        "200":
          description: The checks of the node and of its instances.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Check" } } } }

  /v1/health/checks/{service}:
    get:
      operationId: listServiceChecks
      tags: [health]
      summary: List the checks of a service
      x-permissions: Shows only checks with `node:read` for their node and `service:read` for their service.
      x-traits: [dc, consistency, blocking, past, filter, node-meta, near]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The checks of all its instances.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Check" } } } }

  /v1/health/state/{state}:
    get:
      operationId: listChecksByStatus
      tags: [health]
      summary: List checks by status
      x-permissions: Shows only checks with `node:read` for their node and `service:read` for their service.
      x-traits: [dc, consistency, blocking, past, filter, node-meta, near]
      parameters:
        - name: state
          in: path
          required: true
          schema: { type: string, enum: [any, passing, warning, critical] }
          description: The status to select.
      responses:
        "200":
          description: The checks.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Check" } } } }

components:
  schemas:
    InstanceHealth:
      description: An instance with all that decides its health.
      type: object
      required: [Node, Service, Checks]
      properties:
        Node: { $ref: "#/components/schemas/Node" }
        Service: { $ref: "#/components/schemas/Instance" }
        Checks:
          type: array
          items: { $ref: "#/components/schemas/Check" }
          description: The checks of the instance and of its node.

    Check:
      description: A check with its latest result.
      type: object
      properties:
        Node: { type: string }
        CheckID: { type: string, description: Unique on its node. The default is the name. }
        Name: { type: string }
        Status:
          type: string
          description: "`passing`, `warning` or `critical`. The catalog also stores any other word that you register."
        Notes: { type: string, description: Free text for operators. }
        Output: { type: string, description: What the last run or report said. }
        ServiceID: { type: string, description: The instance that is checked; empty for a check of the node. }
        ServiceName: { type: string }
        ServiceTags: { type: [array, "null"], items: { type: string } }
        Type: { type: string, description: "The kind of check, such as `http` or `ttl`." }
        Interval: { type: string, description: "A duration, or empty. A transaction accepts it only in `Definition`." }
        Timeout: { type: string, description: "A duration, or empty. A transaction accepts it only in `Definition`." }
        ExposedPort: { type: integer }
        Definition:
          description: Filled in only for a check that was registered through the catalog.
          type: object
          allOf: [{ $ref: "#/components/schemas/CheckDefinition" }]
          properties:
            SessionName:
              type: string
              description: "For the type `session`: the check passes while a session of this name exists."
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }
