tags:
  - name: mesh
    x-displayName: Config entries and intentions
    description: >-
      rutter has no service mesh, but it stores these objects for the programs that write them. Clients of xDS get the
      protocol, timeouts and retries from config entries. An intention has an effect only if your program asks for the
      decision.

paths:
  /v1/config:
    put:
      operationId: writeConfigEntry
      tags: [mesh]
      summary: Write a config entry
      x-permissions: >-
        `intention:write` for intentions, `service:write` for the other kinds that begin with `service-`, and otherwise
        `mesh:write`.
      x-traits: [dc, body]
      parameters:
        - name: cas
          in: query
          schema: { type: integer, minimum: 0 }
          description: Writes only if the stored `ModifyIndex` has this value.
        - name: import-ids
          in: query
          schema: { type: boolean, enum: [true] }
          description: Keeps the IDs that intentions had in Consul.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/ConfigEntry" } } }
      responses:
        "200":
          description: Whether the entry was written. The header `X-Rutter-Warning` says what effect it has.
          content: { application/json: { schema: { type: boolean } } }

  /v1/config/{kind}:
    get:
      operationId: listConfigEntries
      tags: [mesh]
      summary: List config entries
      description: Only the kind `service-defaults` accepts a filter.
      x-permissions: Shows only the entries that you may read.
      x-traits: [dc, consistency, blocking, past, filter]
      parameters:
        - name: kind
          in: path
          required: true
          schema: { $ref: "#/components/schemas/ConfigKind" }
          description: The kind of the entries.
      responses:
        "200":
          description: The entries.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/ConfigEntry" } } }

  /v1/config/{kind}/{name}:
    get:
      operationId: readConfigEntry
      tags: [mesh]
      summary: Read a config entry
      x-permissions: >-
        `intention:read` for intentions, `service:read` for other entries of a service or a gateway, none for
        `proxy-defaults` and `mesh`, and otherwise `mesh:read`.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: kind
          in: path
          required: true
          schema: { $ref: "#/components/schemas/ConfigKind" }
          description: The kind of the entry.
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the entry. }
      responses:
        "200":
          description: The entry.
          content: { application/json: { schema: { $ref: "#/components/schemas/ConfigEntry" } } }
        "404":
          description: There is no such entry.
          content: { text/plain: {} }

    delete:
      operationId: deleteConfigEntry
      tags: [mesh]
      summary: Delete a config entry
      x-permissions: >-
        `intention:write` for intentions, `service:write` for the other kinds that begin with `service-`, and otherwise
        `mesh:write`.
      x-traits: [dc]
      parameters:
        - name: kind
          in: path
          required: true
          schema: { $ref: "#/components/schemas/ConfigKind" }
          description: The kind of the entry.
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the entry. }
        - name: cas
          in: query
          schema: { type: integer, minimum: 0 }
          description: Deletes only if the entry has this `ModifyIndex`.
      responses:
        "200":
          description: An empty object or, with `cas`, whether the entry is gone.
          content: { application/json: { schema: { anyOf: [{ type: object }, { type: boolean }] } } }

  /v1/connect/intentions:
    get:
      operationId: listIntentions
      tags: [mesh]
      summary: List intentions
      x-permissions: Shows only intentions with `intention:read` for their destination.
      x-traits: [dc, consistency, blocking, past, filter]
      responses:
        "200":
          description: The intentions, the highest precedence first.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Intention" } } } }

    post:
      operationId: createIntention
      tags: [mesh]
      summary: Create an intention with an ID
      x-permissions: "`intention:write` for the destination."
      x-traits: [dc, body]
      requestBody:
        description: It needs `SourceName`, `DestinationName` and `Action`.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Intention" } } }
      responses:
        "200":
          description: The intention is stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/Created" } } }

  /v1/connect/intentions/exact:
    get:
      operationId: readIntention
      tags: [mesh]
      summary: Read an intention by its services
      x-permissions: Shows only intentions with `intention:read` for their destination.
      x-traits: [dc, consistency]
      parameters:
        - name: source
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that connects.
        - name: destination
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that receives the connection.
      responses:
        "200":
          description: The intention.
          content: { application/json: { schema: { $ref: "#/components/schemas/Intention" } } }
        "404":
          description: There is no such intention.
          content: { text/plain: {} }

    put:
      operationId: writeIntention
      tags: [mesh]
      summary: Write an intention by its services
      description: This removes the IDs of all intentions of the destination.
      x-permissions: "`intention:write` for the destination."
      x-traits: [dc, body]
      parameters:
        - name: source
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that connects.
        - name: destination
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that receives the connection.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Intention" } } }
      responses:
        "200":
          description: The intention is stored.
          content: { application/json: { schema: { type: boolean } } }

    delete:
      operationId: deleteIntention
      tags: [mesh]
      summary: Delete an intention by its services
      x-permissions: "`intention:write` for the destination."
      x-traits: [dc]
      parameters:
        - name: source
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that connects.
        - name: destination
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that receives the connection.
      responses:
        "200":
          description: The intention is deleted.
          content: { application/json: { schema: { type: boolean } } }

  /v1/connect/intentions/{intention}:
    get:
      operationId: readIntentionById
      tags: [mesh]
      summary: Read an intention by its ID
      x-permissions: Shows only intentions with `intention:read` for their destination.
      x-traits: [dc, consistency]
      parameters:
        - name: intention
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the intention.
      responses:
        "200":
          description: The intention.
          content: { application/json: { schema: { $ref: "#/components/schemas/Intention" } } }
        "404":
          description: There is no such intention.
          content: { text/plain: {} }

    put:
      operationId: updateIntentionById
      tags: [mesh]
      summary: Replace an intention by its ID
      x-permissions: "`intention:write` for the destination."
      x-traits: [dc, body]
      parameters:
        - name: intention
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the intention.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Intention" } } }
      responses:
        "200":
          description: The intention is stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/Created" } } }

    delete:
      operationId: deleteIntentionById
      tags: [mesh]
      summary: Delete an intention by its ID
      x-permissions: "`intention:write` for the destination."
      x-traits: [dc]
      parameters:
        - name: intention
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the intention.
      responses:
        "200":
          description: The intention is deleted.
          content: { application/json: { schema: { type: boolean } } }

  /v1/connect/intentions/match:
    get:
      operationId: matchIntentions
      tags: [mesh]
      summary: Find the intentions that apply to services
      x-permissions: Shows only intentions with `intention:read` for their destination.
      x-traits: [dc, consistency, blocking, past, cached]
      parameters:
        - name: by
          in: query
          required: true
          schema: { type: string, enum: [source, destination] }
          description: The side of the connection that the services are on.
        - name: name
          in: query
          required: true
          schema: { type: array, items: { type: string } }
          description: The services, at most 64.
      responses:
        "200":
          description: The intentions for each name.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: { type: array, items: { $ref: "#/components/schemas/Intention" } }

  /v1/connect/intentions/check:
    get:
      operationId: checkIntention
      tags: [mesh]
      summary: Decide about a connection between services
      x-permissions: "`service:read` for the destination."
      x-traits: [dc, consistency]
      parameters:
        - name: source
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that connects.
        - name: destination
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service that receives the connection.
      responses:
        "200":
          description: The decision. If no intention matches, `default_intention_policy` decides.
          content:
            application/json:
              schema:
                type: object
                required: [Allowed]
                properties:
                  Allowed: { type: boolean }

  /v1/agent/connect/authorize:
    post:
      operationId: authorizeConnection
      tags: [mesh]
      summary: Decide about a client's certificate
      x-permissions: "`service:write` for the target."
      x-traits: [body]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [Target, ClientCertURI]
              properties:
                Target: { type: string, description: The service that receives the connection. }
                ClientCertURI: { type: string, description: The SPIFFE ID in the client's certificate. }
      responses:
        "200":
          description: The decision.
          content:
            application/json:
              schema:
                type: object
                required: [Authorized, Reason]
                properties:
                  Authorized: { type: boolean }
                  Reason: { type: string }

components:
  schemas:
    ConfigKind:
      description: The kind of a config entry.
      type: string
      enum:
        [api-gateway, bound-api-gateway, exported-services, file-system-certificate, http-route, ingress-gateway,
        inline-certificate, jwt-provider, mesh, proxy-defaults, sameness-group, service-defaults, service-intentions,
        service-resolver, service-router, service-splitter, tcp-route, terminating-gateway]

    ConfigEntry:
      description: The fields that all config entries share. Each kind adds the fields that it has in Consul 1.21.
      type: object
      additionalProperties: true
      required: [Kind]
      properties:
        Kind: { $ref: "#/components/schemas/ConfigKind" }
        Name: { type: string }
        Meta: { type: object, additionalProperties: { type: string } }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    Intention:
      description: Says whether one service may connect to another.
      type: object
      properties:
        ID: { type: string, readOnly: true, description: Set by the server. }
        SourceName: { type: string, description: "A service, or `*` for all." }
        DestinationName: { type: string, description: "A service, or `*` for all." }
        Action: { type: string, enum: [allow, deny] }
        Permissions:
          type: array
          items: { type: object }
          description: Rules for single HTTP requests, in place of `Action`. They count as a denial of the connection.
        Description: { type: string }
        Meta: { type: object, additionalProperties: { type: string } }
        SourceNS: { type: string }
        DestinationNS: { type: string }
        SourceType: { type: string }
        SourcePeer: { type: string }
        SourceSamenessGroup: { type: string }
        JWT: { type: object }
        Precedence: { type: integer, description: "Of several intentions that match, the highest precedence decides." }
        CreatedAt: { type: string, readOnly: true, description: Set by the server. }
        UpdatedAt: { type: string, readOnly: true, description: Set by the server. }
        Hash: { type: string, readOnly: true, description: Set by the server. }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }
