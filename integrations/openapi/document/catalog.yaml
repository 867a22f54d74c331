tags:
  - name: catalog
    x-displayName: Catalog
    description: >-
      The catalog holds the nodes, instances and checks of a datacenter. Its lists include unhealthy instances, so use
      the health endpoints to find an instance to connect to.

paths:
  /v1/catalog/datacenters:
    get:
      operationId: listDatacenters
      tags: [catalog]
      summary: List datacenters
      x-permissions: None.
      x-traits: [dc]
      responses:
        "200":
          description: The names of all known datacenters.
          content: { application/json: { schema: { type: array, items: { type: string } } } }

  /v1/catalog/nodes:
    get:
      operationId: listNodes
      tags: [catalog]
      summary: List nodes
      x-permissions: Shows only nodes with `node:read`.
      x-traits: [dc, consistency, blocking, past, filter, node-meta, near]
      responses:
        "200":
          description: The nodes.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Node" } } } }

  /v1/catalog/services:
    get:
      operationId: listServices
      tags: [catalog]
      summary: List services
      description: A filter selects instances, by the fields of `CatalogInstance`.
      x-permissions: Shows only services with `service:read`.
      x-traits: [dc, consistency, blocking, past, filter, node-meta, cached]
      responses:
        "200":
          description: The name of each service, with the tags of its instances.
          content:
            application/json:
              schema: { type: object, additionalProperties: { type: array, items: { type: string } } }

  /v1/catalog/service/{service}:
    get:
      operationId: listInstances
      tags: [catalog]
      summary: List the instances of a service
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter, tag, node-meta, near, cached]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The instances. The list is empty for an unknown service.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/CatalogInstance" } } }

  /v1/catalog/connect/{service}:
    get:
      operationId: listMeshInstances
      tags: [catalog]
      summary: List the mesh endpoints of a service
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter, tag, node-meta, near]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The service's proxies, and its instances with `Connect.Native`.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/CatalogInstance" } } }

  /v1/catalog/node/{node}:
    get:
      operationId: readNode
      tags: [catalog]
      summary: Read a node with its instances by ID
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter]
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
      responses:
        "200":
          description: The node, or `null` if it is unknown.
          content:
            application/json:
              schema:
                type: [object, "null"]
                required: [Node, Services]
                properties:
                  Node: { $ref: "#/components/schemas/Node" }
                  Services: { type: object, additionalProperties: { $ref: "#/components/schemas/Instance" } }

  /v1/catalog/node-services/{node}:
    get:
      operationId: listNodeInstances
      tags: [catalog]
      summary: Read a node with a list of its instances
      x-permissions: Shows only instances with `service:read` and `node:read`.
      x-traits: [dc, consistency, blocking, past, filter]
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
      responses:
        "200":
          description: The node. Both fields are `null` if it is unknown.
          content:
            application/json:
              schema:
                type: object
                required: [Node, Services]
                properties:
                  Node: { anyOf: [{ $ref: "#/components/schemas/Node" }, { type: "null" }] }
                  Services: { type: [array, "null"], items: { $ref: "#/components/schemas/Instance" } }

  /v1/catalog/register:
    put:
      operationId: registerInCatalog
      tags: [catalog]
      summary: Register without an agent
      description: >-
        Use this for a machine that runs no agent, such as a managed database. The node, the instance and the checks are
        written together or not at all.
      x-permissions: "`node:write` to create or change the node or its checks, and `service:write` for the instance."
      x-traits: [dc, body]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [Node]
              properties:
                Node: { type: string, minLength: 1 }
                Address:
                  type: string
                  description: The address of the node. It is required unless `SkipNodeUpdate` is set.
                ID: { type: string, description: The UUID of the node. }
                Datacenter: { type: string }
                TaggedAddresses: { type: object, additionalProperties: { type: string } }
                NodeMeta: { type: object, additionalProperties: { type: string } }
                Locality: { $ref: "#/components/schemas/Locality" }
                SkipNodeUpdate: { type: boolean, description: Leaves an existing node as it is. }
                Service: { $ref: "#/components/schemas/Instance" }
                Check: { $ref: "#/components/schemas/Check" }
                Checks: { type: array, items: { $ref: "#/components/schemas/Check" } }
      responses:
        "200":
          description: Always `true`.
          content: { application/json: { schema: { type: boolean } } }

  /v1/catalog/deregister:
    put:
      operationId: deregisterFromCatalog
      tags: [catalog]
      summary: Remove from the catalog
      description: >-
        Without `ServiceID` and `CheckID`, this removes the whole node. A running agent restores what is registered with
        it.
      x-permissions: "`node:write`, or `service:write` for an instance and its checks."
      x-traits: [dc, body]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [Node]
              properties:
                Node: { type: string, minLength: 1 }
                ServiceID: { type: string, description: The instance to remove. }
                CheckID: { type: string, description: The check to remove. }
                Datacenter: { type: string }
      responses:
        "200":
          description: "`true`, even if there was nothing to remove."
          content: { application/json: { schema: { type: boolean } } }

components:
  schemas:
    Node:
      description: A machine in the catalog.
      type: object
      properties:
        ID: { type: string, description: "A UUID, or empty." }
        Node: { type: string }
        Address: { type: string }
        Datacenter: { type: string }
        TaggedAddresses:
          type: [object, "null"]
          additionalProperties: { type: string }
          description: Further addresses, for example under `wan`.
        Meta: { type: [object, "null"], additionalProperties: { type: string } }
        Locality: { $ref: "#/components/schemas/Locality" }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    Instance:
      description: An instance of a service in the catalog.
      type: object
      allOf: [{ $ref: "#/components/schemas/InstanceSettings" }]
      properties:
        Service: { type: string }
        PeerName: { type: string, description: Always empty. }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    CatalogInstance:
      description: An instance and its node in one object. The fields that begin with `Service` describe the instance.
      type: object
      required:
        [ID, Node, Address, Datacenter, TaggedAddresses, NodeMeta, ServiceKind, ServiceID, ServiceName, ServiceTags,
        ServiceAddress, ServiceWeights, ServiceMeta, ServicePort, ServiceSocketPath, ServiceEnableTagOverride,
        ServiceProxy, ServiceConnect, ServiceLocality, CreateIndex, ModifyIndex]
      properties:
        ID: { type: string, description: "The UUID of the node, or empty." }
        Node: { type: string }
        Address: { type: string, description: The address of the node. }
        Datacenter: { type: string }
        TaggedAddresses: { type: [object, "null"], additionalProperties: { type: string } }
        NodeMeta: { type: [object, "null"], additionalProperties: { type: string } }
        ServiceKind: { type: string }
        ServiceID: { type: string }
        ServiceName: { type: string }
        ServiceTags: { type: array, items: { type: string } }
        ServiceAddress: { type: string, description: "If it is empty, connect to `Address`." }
        ServiceTaggedAddresses: { type: object, additionalProperties: { $ref: "#/components/schemas/ServiceAddress" } }
        ServiceWeights: { $ref: "#/components/schemas/Weights" }
        ServiceMeta: { type: object, additionalProperties: { type: string } }
        ServicePort: { type: integer }
        ServicePorts: { type: array, items: { $ref: "#/components/schemas/NamedPort" } }
        ServiceSocketPath: { type: string }
        ServiceEnableTagOverride: { type: boolean }
        ServiceProxy: { type: object }
        ServiceConnect: { type: object }
        ServiceLocality: { anyOf: [{ $ref: "#/components/schemas/Locality" }, { type: "null" }] }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }
