tags:
  - name: queries
    x-displayName: Prepared queries
    description: A prepared query is a stored search for healthy instances, which can fail over to other datacenters.

paths:
  /v1/query:
    get:
      operationId: listQueries
      tags: [queries]
      summary: List prepared queries
      x-permissions: Shows only queries with `query:read`, or all with `acl:write`.
      x-traits: [dc, consistency, blocking, past]
      responses:
        "200":
          description: The queries.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/PreparedQuery" } } }

    post:
      operationId: createQuery
      tags: [queries]
      summary: Create a prepared query
      x-permissions: "`query:write`, if the query has a name."
      x-traits: [dc, body]
      parameters:
        - name: import-id
          in: query
          schema: { type: string, format: uuid }
          description: Keeps the ID that the query had in Consul. This needs `acl:write`.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/PreparedQuery" } } }
      responses:
        "200":
          description: The query is stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/Created" } } }

  /v1/query/{query}:
    get:
      operationId: readQuery
      tags: [queries]
      summary: Read a prepared query
      x-permissions: "`query:read`, if the query has a name."
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: query
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the query.
      responses:
        "200":
          description: A list with the query.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/PreparedQuery" } } }
        "404":
          description: There is no such query.
          content: { text/plain: {} }

    put:
      operationId: updateQuery
      tags: [queries]
      summary: Replace a prepared query
      x-permissions: "`query:write`, if the query has a name."
      x-traits: [dc, body]
      parameters:
        - name: query
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the query.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/PreparedQuery" } } }
      responses:
        "200":
          description: The query is stored.

    delete:
      operationId: deleteQuery
      tags: [queries]
      summary: Delete a prepared query
      x-permissions: "`query:write`, if the query has a name."
      x-traits: [dc]
      parameters:
        - name: query
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the query.
      responses:
        "200":
          description: The query is removed.

  /v1/query/{query}/execute:
    get:
      operationId: executeQuery
      tags: [queries]
      summary: Execute a prepared query
      x-permissions: >-
        Shows only instances with `service:read` and `node:read`. If the query has a token, that token decides.
      x-traits: [dc, consistency, past, near, cached]
      parameters:
        - name: query
          in: path
          required: true
          schema: { type: string }
          description: The ID or the name of a query, or a name that a template matches.
        - { name: limit, in: query, schema: { type: integer, minimum: 0 }, description: The most instances to return. }
        - { name: connect, in: query, schema: { type: boolean }, description: Returns the service's mesh endpoints. }
      responses:
        "200":
          description: The healthy instances.
          content:
            application/json:
              schema:
                type: object
                allOf: [{ $ref: "#/components/schemas/ReadMetadata" }]
                required: [Service, Nodes, DNS, Datacenter, PeerName, Failovers]
                properties:
                  Service: { type: string }
                  Nodes: { type: array, items: { $ref: "#/components/schemas/InstanceHealth" } }
                  DNS:
                    type: object
                    required: [TTL]
                    properties:
                      TTL: { type: string }
                  Datacenter: { type: string, description: The datacenter that has the instances. }
                  PeerName: { type: string }
                  Failovers: { type: integer, description: The number of other datacenters that were asked. }
        "404":
          description: There is no such query.
          content: { text/plain: {} }

  /v1/query/{query}/explain:
    get:
      operationId: explainQuery
      tags: [queries]
      summary: Show the query that a name leads to
      x-permissions: "`query:read`."
      x-traits: [dc, consistency, past]
      parameters:
        - name: query
          in: path
          required: true
          schema: { type: string }
          description: The ID or the name of a query, or a name that a template matches.
      responses:
        "200":
          description: The query, with the variables of a template filled in.
          content:
            application/json:
              schema:
                type: object
                allOf: [{ $ref: "#/components/schemas/ReadMetadata" }]
                required: [Query]
                properties:
                  Query: { $ref: "#/components/schemas/PreparedQuery" }
        "404":
          description: There is no such query.
          content: { text/plain: {} }

components:
  schemas:
    PreparedQuery:
      description: A stored search. It needs a name, a template or a session.
      type: object
      required: [Service]
      properties:
        ID: { type: string, readOnly: true, description: Set by the server. }
        Name:
          type: string
          description: The name under which clients execute it. For a template, the prefix of such names.
        Session: { type: string, description: The query is removed when this session ends. }
        Token:
          type: string
          description: The secret of a token with which it runs. Reading it back needs `acl:write`.
        Template:
          type: object
          properties:
            Type: { type: string, description: "`name_prefix_match` makes the query a template." }
            Regexp:
              type: string
              description: Matches the requested name, and provides its groups as `${match(N)}`.
            RemoveEmptyTags: { type: boolean, description: Drops tags that are empty once the variables are filled in. }
        Service:
          type: object
          required: [Service]
          properties:
            Service: { type: string, minLength: 1 }
            Tags:
              type: [array, "null"]
              items: { type: string }
              description: The tags that an instance must have or, after `!`, must not have.
            OnlyPassing: { type: boolean, description: Also leaves out instances that warn. }
            IgnoreCheckIDs: { type: [array, "null"], items: { type: string }, description: Checks that do not count. }
            NodeMeta:
              type: [object, "null"]
              additionalProperties: { type: string }
              description: Metadata that must match.
            ServiceMeta:
              type: [object, "null"]
              additionalProperties: { type: string }
              description: Metadata that must match.
            Near: { type: string, description: The default for the parameter `near`. }
            Connect: { type: boolean, description: Selects the service's mesh endpoints. }
            Failover:
              description: Where to search if this datacenter has no healthy instance.
              type: object
              properties:
                NearestN: { type: integer, minimum: 0, description: Tries this many of the nearest datacenters first. }
                Datacenters:
                  type: [array, "null"]
                  items: { type: string }
                  description: Then tries these datacenters in order.
                Targets:
                  description: An alternative to the other two fields.
                  type: [array, "null"]
                  items:
                    type: object
                    properties:
                      Datacenter: { type: string }
                      Peer: { type: string }
            Peer: { type: string, description: Not supported; leave it empty. }
            SamenessGroup: { type: string, description: Not supported; leave it empty. }
        DNS:
          type: object
          properties:
            TTL: { type: string, description: "The TTL of DNS answers, as a duration." }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }
