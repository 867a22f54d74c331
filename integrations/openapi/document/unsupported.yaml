tags:
  - name: unsupported
    x-displayName: Features that rutter lacks
    description: >-
      rutter has no gateways, peerings or mesh federation. So that Consul's clients keep working, the lists of these
      objects are empty. The other requests return 501.

paths:
  /v1/catalog/gateway-services/{gateway}:
    get:
      operationId: listGatewayServices
      tags: [unsupported]
      summary: List the services of a gateway
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: gateway, in: path, required: true, schema: { type: string } }
      responses:
        "200":
          description: Always an empty list.
          content: { application/json: { schema: { type: array, items: {} } } }

  /v1/health/ingress/{service}:
    get:
      operationId: listIngressGateways
      tags: [unsupported]
      summary: List the gateways of a service
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: Always an empty list.
          content: { application/json: { schema: { type: array, items: {} } } }

  /v1/peerings:
    get:
      operationId: listPeerings
      tags: [unsupported]
      summary: List peerings
      x-permissions: None.
      responses:
        "200":
          description: Always an empty list.
          content: { application/json: { schema: { type: array, items: {} } } }

  /v1/exported-services:
    get:
      operationId: listExportedServices
      tags: [unsupported]
      summary: List exported services
      x-permissions: None.
      responses:
        "200":
          description: Always an empty list.
          content: { application/json: { schema: { type: array, items: {} } } }

  /v1/internal/ui/exported-services:
    get:
      operationId: listPeerServices
      tags: [unsupported]
      summary: List the services exported to a peer
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - name: peer
          in: query
          required: true
          schema: { type: string, minLength: 1 }
          description: The name of the peer.
      responses:
        "200":
          description: Always an empty list.
          content: { application/json: { schema: { type: array, items: {} } } }

  /v1/peering/{peer}:
    get:
      operationId: readPeering
      tags: [unsupported]
      summary: Read a peering
      x-permissions: None.
      parameters:
        - { name: peer, in: path, required: true, schema: { type: string } }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

    delete:
      operationId: deletePeering
      tags: [unsupported]
      summary: Delete a peering
      x-permissions: None.
      parameters:
        - { name: peer, in: path, required: true, schema: { type: string } }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/peering/establish:
    post:
      operationId: establishPeering
      tags: [unsupported]
      summary: Establish a peering
      x-permissions: None.
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/peering/token:
    post:
      operationId: createPeeringToken
      tags: [unsupported]
      summary: Create a peering token
      x-permissions: None.
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/discovery-chain/{service}:
    get:
      operationId: readDiscoveryChain
      tags: [unsupported]
      summary: Read a discovery chain
      x-permissions: None.
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

    post:
      operationId: compileDiscoveryChain
      tags: [unsupported]
      summary: Compile a discovery chain
      x-permissions: None.
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/federation-state/{datacenter}:
    get:
      operationId: readFederationState
      tags: [unsupported]
      summary: Read a federation state
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: datacenter, in: path, required: true, schema: { type: string } }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/federation-states:
    get:
      operationId: listFederationStates
      tags: [unsupported]
      summary: List federation states
      x-permissions: None.
      x-traits: [dc]
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/federation-states/mesh-gateways:
    get:
      operationId: listMeshGateways
      tags: [unsupported]
      summary: List mesh gateways
      x-permissions: None.
      x-traits: [dc]
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/service-virtual-ip:
    put:
      operationId: assignMeshAddresses
      tags: [unsupported]
      summary: Assign mesh addresses
      x-permissions: None.
      x-traits: [dc]
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/ui/catalog-overview:
    get:
      operationId: readCatalogOverview
      tags: [unsupported]
      summary: Read the catalog overview
      x-permissions: None.
      x-traits: [dc]
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/ui/gateway-intentions/{gateway}:
    get:
      operationId: listGatewayIntentions
      tags: [unsupported]
      summary: List gateway intentions
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: gateway, in: path, required: true, schema: { type: string } }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/ui/gateway-services-nodes/{gateway}:
    get:
      operationId: listGatewayInstances
      tags: [unsupported]
      summary: List gateway instances
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: gateway, in: path, required: true, schema: { type: string } }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/ui/metrics-proxy/{path}:
    get:
      operationId: queryMetricsProvider
      tags: [unsupported]
      summary: Query a metrics provider
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: path, in: path, required: true, schema: { type: string } }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }

  /v1/internal/ui/service-topology/{service}:
    get:
      operationId: readServiceTopology
      tags: [unsupported]
      summary: Read a service topology
      x-permissions: None.
      x-traits: [dc]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "501":
          description: Not supported.
          content: { text/plain: {} }
