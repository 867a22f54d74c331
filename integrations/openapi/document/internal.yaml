tags:
  - name: internal
    x-displayName: Endpoints for pages and commands
    description: >-
      The web UI, some commands and dashboards for Consul use these endpoints. They can change with any version, so
      prefer the other endpoints in your own programs.

paths:
  /v1/rutter/overview/{list}:
    get:
      operationId: readOverview
      tags: [internal]
      summary: Summarise all services or nodes
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc]
      parameters:
        - name: list
          in: path
          required: true
          schema: { type: string, enum: [services, nodes] }
          description: The list.
        - name: index
          in: query
          schema: { type: integer, minimum: 0 }
          description: Returns only the rows that have changed after this index.
        - name: follow
          in: query
          schema: { type: boolean, enum: [true] }
          description: Keeps the response open, and sends a line for each second with changes.
      responses:
        "200":
          description: The list.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Overview" } }
            application/x-ndjson: {}
        "404":
          description: There is no such list.
          content: { text/plain: {} }

  /v1/rutter/labels/{list}:
    get:
      operationId: readLabels
      tags: [internal]
      summary: Read or search tags and metadata
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency]
      parameters:
        - name: list
          in: path
          required: true
          schema: { type: string, enum: [services, nodes] }
          description: The list.
        - name: name
          in: query
          schema: { type: array, items: { type: string } }
          description: The names whose labels you want, at most 200.
        - name: word
          in: query
          schema: { type: array, items: { type: string } }
          description: Searches for the names that match all of these words, at most 16.
      responses:
        "200":
          description: The labels or, with `word`, the names.
          content: { application/json: { schema: { $ref: "#/components/schemas/LabelList" } } }
        "404":
          description: There is no such list.
          content: { text/plain: {} }

  /v1/rutter/instances:
    get:
      operationId: readInstanceTable
      tags: [internal]
      summary: Tabulate the instances of a service or a node
      x-permissions: "`service:read` for a service, or `node:read` for a node."
      x-traits: [dc, consistency, past]
      parameters:
        - name: service
          in: query
          schema: { type: string }
          description: The service. You must give a service, a node or both.
        - { name: node, in: query, schema: { type: string }, description: The node. }
        - name: id
          in: query
          schema: { type: string }
          description: Returns only this instance, with its details.
        - name: tag
          in: query
          schema: { type: string }
          description: Counts instances without this tag as withheld.
        - { name: passing, in: query, schema: { type: boolean }, description: Counts instances that warn as withheld. }
      responses:
        "200":
          description: The instances, the withheld ones first.
          content: { application/json: { schema: { $ref: "#/components/schemas/Instances" } } }

  /v1/rutter/trend:
    get:
      operationId: readTrend
      tags: [internal]
      summary: Count a service's instances over time
      x-permissions: "`service:read`."
      x-traits: [dc, consistency, past]
      parameters:
        - name: service
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The service.
        - name: since
          in: query
          schema: { type: integer, minimum: 0 }
          description: Returns only the points after this index.
      responses:
        "200":
          description: The points, the oldest first.
          content: { application/json: { schema: { $ref: "#/components/schemas/Trend" } } }

  /v1/rutter/rows:
    get:
      operationId: readRows
      tags: [internal]
      summary: Fetch the data for a template
      x-permissions: "`service:read`, `node:read` or `key:read`, according to the data."
      x-traits: [dc]
      parameters:
        - name: interest
          in: query
          schema: { type: array, items: { type: string } }
          description: What `rutter template` needs, in an internal encoding.
        - name: require
          in: query
          schema: { type: array, items: { type: string } }
          description: Reads in the same encoding. The request is refused if the token may read nothing of one of them.
        - name: identity
          in: query
          schema: { type: boolean, enum: [true] }
          description: Returns only the headers `X-Rutter-Node`, `X-Rutter-Datacenter` and `X-Rutter-Address`.
      responses:
        "200":
          description: The data in an internal format, or an empty text with `identity`.
          content: { application/octet-stream: { schema: { type: string, format: binary } }, text/plain: {} }

  /v1/rutter/import:
    get:
      operationId: readImportRecord
      tags: [internal]
      summary: Read the record of an import
      x-permissions: "`acl:write`."
      x-traits: [consistency]
      parameters:
        - name: known
          in: query
          schema: { type: string }
          description: Leaves the pages out if the record still has this revision.
      responses:
        "200":
          description: What `rutter import consul` has noted.
          content: { application/json: { schema: { $ref: "#/components/schemas/ImportRecord" } } }

  /v1/rutter/import/record:
    put:
      operationId: writeImportRecord
      tags: [internal]
      summary: Change the record of an import
      x-permissions: "`acl:write`."
      x-traits: [body]
      parameters:
        - { name: known, in: query, schema: { type: string }, description: The revision that the record must have. }
      requestBody:
        description: The pages to replace, by name. `null` removes a page.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/ImportUpdate" } } }
      responses:
        "200":
          description: The pages are stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/ImportRecord" } } }
        "409":
          description: The record has another revision, and nothing was written.
          content: { application/json: { schema: { type: boolean } } }

    delete:
      operationId: forgetImport
      tags: [internal]
      summary: Forget an import
      x-permissions: "`acl:write`."
      responses:
        "200":
          description: Whether there was a record. The imported data stays.
          content: { application/json: { schema: { type: boolean } } }

  /v1/rutter/import/managed:
    get:
      operationId: listManagedEntries
      tags: [internal]
      summary: List what an import must leave alone
      x-permissions: "`acl:write`."
      x-traits: [consistency]
      responses:
        "200":
          description: The entries that agents, sources, the leader or another API maintain.
          content: { application/json: { schema: { $ref: "#/components/schemas/ManagedEntries" } } }

  /v1/rutter/import/acl/{kind}:
    put:
      operationId: importAclObject
      tags: [internal]
      summary: Store an ACL object with its original ID
      x-permissions: "`acl:write`."
      x-traits: [acl, body]
      parameters:
        - name: kind
          in: path
          required: true
          schema: { type: string, enum: [token, policy, role, auth-method, binding-rule] }
          description: The kind of the object.
      requestBody:
        description: The object as Consul returns it.
        required: true
        content: { application/json: { schema: { type: object } } }
      responses:
        "200":
          description: The stored object.
          content:
            application/json:
              schema:
                anyOf:
                  - { $ref: "#/components/schemas/Token" }
                  - { $ref: "#/components/schemas/Policy" }
                  - { $ref: "#/components/schemas/Role" }
                  - { $ref: "#/components/schemas/AuthMethod" }
                  - { $ref: "#/components/schemas/BindingRule" }
        "404":
          description: There is no such kind.
          content: { text/plain: {} }

  /v1/internal/ui/nodes:
    get:
      operationId: listNodeDetails
      tags: [internal]
      summary: List nodes with their instances and checks
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter]
      responses:
        "200":
          description: The nodes.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/NodeDetails" } } }

  /v1/internal/ui/node/{node}:
    get:
      operationId: readNodeDetails
      tags: [internal]
      summary: Read a node with its instances and checks
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
      responses:
        "200":
          description: The node.
          content: { application/json: { schema: { $ref: "#/components/schemas/NodeDetails" } } }
        "404":
          description: There is no such node.

  /v1/internal/ui/services:
    get:
      operationId: listServiceSummaries
      tags: [internal]
      summary: List services with their health
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter]
      responses:
        "200":
          description: The services.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    [Name, Datacenter, Tags, Nodes, ExternalSources, InstanceCount, ChecksPassing, ChecksWarning,
                    ChecksCritical, GatewayConfig, TransparentProxy, ConnectNative, ConnectedWithProxy,
                    ConnectedWithGateway]
                  properties:
                    Name: { type: string }
                    Kind: { type: string }
                    Datacenter: { type: string }
                    Tags: { type: [array, "null"], items: { type: string } }
                    Nodes: { type: [array, "null"], items: { type: string } }
                    ExternalSources: { type: [array, "null"], items: { type: string } }
                    InstanceCount: { type: integer }
                    ChecksPassing: { type: integer }
                    ChecksWarning: { type: integer }
                    ChecksCritical: { type: integer }
                    GatewayConfig: { type: object, description: Always empty. }
                    TransparentProxy: { type: boolean, description: Always `false`. }
                    ConnectNative: { type: boolean, description: Always `false`. }
                    ConnectedWithProxy: { type: boolean, description: Always `false`. }
                    ConnectedWithGateway: { type: boolean, description: Always `false`. }

components:
  schemas:
    NodeDetails:
      description: A node with all that is registered on it.
      type: object
      required: [ID, Node, Address, TaggedAddresses, Meta, Services, Checks]
      properties:
        ID: { type: string }
        Node: { type: string }
        Address: { type: string }
        TaggedAddresses: { type: [object, "null"], additionalProperties: { type: string } }
        Meta: { type: [object, "null"], additionalProperties: { type: string } }
        Services: { type: array, items: { $ref: "#/components/schemas/Instance" } }
        Checks: { type: array, items: { $ref: "#/components/schemas/Check" } }
