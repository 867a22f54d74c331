tags:
  - name: deployments
    x-displayName: Deployments
    description: Use these endpoints to move traffic between instances, and to learn when a change has taken effect.

paths:
  /v1/rutter/drain/{instances}:
    put:
      operationId: beginDrain
      tags: [deployments]
      summary: Drain instances
      description: >-
        Takes the instances out of use. The drain outlives a deregistration, so a restarted instance stays drained.
      x-permissions: "`service:write` and `node:read`."
      parameters:
        - name: instances
          in: path
          required: true
          schema: { type: string }
          description: "`SERVICE@NODE`, or `ID@NODE` for one instance."
        - { name: reason, in: query, schema: { type: string }, description: A note for other operators. }
        - name: scope
          in: query
          schema: { type: string, enum: [registration, program, service] }
          description: Which later instances the drain covers. The default is the setting `drain_scope`.
        - name: stopping
          in: query
          schema: { type: boolean, enum: [true] }
          description: The instances stop for good, so the drain ends with their registration.
        - name: by-id
          in: query
          schema: { type: boolean, enum: [true] }
          description: Takes the part before `@` for the ID of an instance, even if a service has that name.
      responses:
        "200":
          description: The instances are draining.
          content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } }
        "404":
          description: There is no such node or instance.
          content: { text/plain: {} }

    get:
      operationId: readDrain
      tags: [deployments]
      summary: Find what still uses instances
      x-permissions: "`service:read` and `node:read`."
      parameters:
        - name: instances
          in: path
          required: true
          schema: { type: string }
          description: "`SERVICE@NODE`, or `ID@NODE` for one instance."
        - name: wait
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: Waits up to this long until the uses differ from `uses`.
        - name: uses
          in: query
          schema: { type: string }
          description: The uses of an earlier response, as `BY:STATE` and separated by commas.
        - name: by-id
          in: query
          schema: { type: boolean, enum: [true] }
          description: Takes the part before `@` for the ID of an instance, even if a service has that name.
      responses:
        "200":
          description: The instances and their uses.
          content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } }
        "404":
          description: There is no such node or instance.
          content: { text/plain: {} }

    delete:
      operationId: endDrain
      tags: [deployments]
      summary: Put drained instances back into use
      x-permissions: "`service:write` and `node:read`."
      parameters:
        - name: instances
          in: path
          required: true
          schema: { type: string }
          description: "`SERVICE@NODE`, or `ID@NODE` for one instance."
        - name: passing
          in: query
          schema: { type: boolean }
          description: Keeps the instances drained unless new results of their checks pass.
        - name: wait
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: The longest time to wait for those results.
        - name: by-id
          in: query
          schema: { type: boolean, enum: [true] }
          description: Takes the part before `@` for the ID of an instance, even if a service has that name.
      responses:
        "200":
          description: "`IsDraining` tells you whether the drain has ended."
          content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } }
        "404":
          description: There is no such node or instance.
          content: { text/plain: {} }

  /v1/rutter/drain-tag/{service}:
    put:
      operationId: beginTagDrain
      tags: [deployments]
      summary: Drain the present and later instances with a tag
      x-permissions: "`service:write`, and `node:read` for the node or else for all nodes."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - { name: tag, in: query, required: true, schema: { type: string }, description: Selects the instances with this tag. }
        - { name: node, in: query, schema: { type: string }, description: Selects only the instances on this node. }
        - { name: reason, in: query, schema: { type: string }, description: A note for other operators. }
        - name: force
          in: query
          schema: { type: boolean, enum: [true] }
          description: Drains the tag although no instance has it yet.
      responses:
        "200":
          description: The instances are draining.
          content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } }
        "404":
          description: No instance has the tag, and `force` is not set.
          content: { text/plain: {} }

    get:
      operationId: readTagDrain
      tags: [deployments]
      summary: Find what still uses the instances with a tag
      x-permissions: "`service:read`, and `node:read` for the node or else for all nodes."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - { name: tag, in: query, required: true, schema: { type: string }, description: Selects the instances with this tag. }
        - { name: node, in: query, schema: { type: string }, description: Selects only the instances on this node. }
        - name: wait
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: Waits up to this long until the uses differ from `uses`.
        - name: uses
          in: query
          schema: { type: string }
          description: The uses of an earlier response, as `BY:STATE` and separated by commas.
      responses:
        "200":
          description: The instances and their uses.
          content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } }
        "404":
          description: No instance has the tag.
          content: { text/plain: {} }

    delete:
      operationId: endTagDrain
      tags: [deployments]
      summary: End the drain of a tag
      x-permissions: "`service:write`, and `node:read` for the node or else for all nodes."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - { name: tag, in: query, required: true, schema: { type: string }, description: Selects the instances with this tag. }
        - { name: node, in: query, schema: { type: string }, description: Selects only the instances on this node. }
      responses:
        "200":
          description: The instances. Those that another drain covers are still draining.
          content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } }
        "404":
          description: There is no such drain, and no instance has the tag.
          content: { text/plain: {} }

  /v1/rutter/drains/:
    get:
      operationId: listDrains
      tags: [deployments]
      summary: List all drains
      x-permissions: "Shows only drains with `service:read` and `node:read`."
      responses:
        "200":
          description: The drains that outlive their instances.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DrainRule" } } } }

  /v1/rutter/drains/{service}:
    get:
      operationId: listServiceDrains
      tags: [deployments]
      summary: List the drains of a service
      x-permissions: "Shows only drains with `service:read` and `node:read`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The drains that outlive their instances.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DrainRule" } } } }

  /v1/rutter/served/{service}:
    get:
      operationId: readServing
      tags: [deployments]
      summary: Find out whether all proxies serve an instance
      x-permissions: "`service:read`, and with `node` also `node:read`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - { name: id, in: query, schema: { type: string }, description: The ID of the instance. The default is the service. }
        - { name: node, in: query, schema: { type: string }, description: Its node. The default is the agent's node. }
        - { name: brief, in: query, schema: { type: boolean, enum: [true] }, description: Asks no proxy. }
      responses:
        "200":
          description: The state of the instance.
          content: { application/json: { schema: { $ref: "#/components/schemas/Serving" } } }
        "404":
          description: There is no such instance.
          content: { text/plain: {} }

  /v1/rutter/proxy-findings/{service}:
    get:
      operationId: readProxyFindings
      tags: [deployments]
      summary: List what the proxies of all hosts report about a service
      x-permissions: "`service:read`. The details need `service:write`, or `agent:read` for the proxy's node."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The findings, such as why a load balancer refuses the service.
          content: { application/json: { schema: { $ref: "#/components/schemas/ProxyFindings" } } }

  /v1/rutter/route-states:
    get:
      operationId: readRouteStates
      tags: [deployments]
      summary: Ask the proxies of all hosts what they do for some routes
      x-permissions: Shows only routes to services with `service:read`.
      parameters:
        - name: route
          in: query
          schema: { type: array, items: { type: string }, maxItems: 100 }
          description: The name of a route. Repeat the parameter for several routes.
        - name: request
          in: query
          schema: { type: string }
          description: In place of `route`, a URL or `:PORT`. The response has the route that it takes.
        - name: from
          in: query
          schema: { type: string }
          description: The IP address of a client. The response says whether a route's networks include it.
        - name: index
          in: query
          schema: { type: integer, minimum: 0 }
          description: The `Index` of a change that the response must include.
      responses:
        "200":
          description: The state of each route at each proxy that is meant to serve it.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteStates" } } }

  /v1/rutter/route-traffic:
    get:
      operationId: readRouteTraffic
      tags: [deployments]
      summary: Ask the load balancers how the requests of routes have ended
      x-permissions: Shows only services with `service:read`, and names only instances on nodes with `node:read`.
      parameters:
        - name: route
          in: query
          schema: { type: string }
          description: The name of one route, to get its periods and its instances too.
      responses:
        "200":
          description: The traffic of the last five minutes.
          content: { application/json: { schema: { $ref: "#/components/schemas/Traffic" } } }

  /v1/rutter/flapping/{instances}:
    delete:
      operationId: releaseFlapping
      tags: [deployments]
      summary: Release instances that are withheld for flapping
      x-permissions: "`service:write` and `node:read`."
      parameters:
        - name: instances
          in: path
          required: true
          schema: { type: string }
          description: "`SERVICE@NODE`, or `ID@NODE` for one instance."
        - name: by-id
          in: query
          schema: { type: boolean, enum: [true] }
          description: Takes the part before `@` for the ID of an instance, even if a service has that name.
      responses:
        "200":
          description: The instances are released.
          content: { application/json: { schema: { $ref: "#/components/schemas/FlappingRelease" } } }
        "404":
          description: There is no such node or instance.
          content: { text/plain: {} }

  /v1/rutter/converge:
    get:
      operationId: converge
      tags: [deployments]
      summary: Wait until a change has taken effect
      description: >-
        Waits for the agent's DNS, sinks and xDS clients, and for each sink that has one writer in the cluster.
      x-permissions: "`agent:read`."
      parameters:
        - name: index
          in: query
          schema: { type: integer, minimum: 0 }
          description: The index to wait for. The default is the newest index.
        - name: wait
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: The longest time to wait.
      responses:
        "200":
          description: The wait has ended. It has succeeded if `Missing` is empty.
          content: { application/json: { schema: { $ref: "#/components/schemas/Convergence" } } }

  /v1/rutter/weights/:
    get:
      operationId: listWeights
      tags: [deployments]
      summary: List all weights
      x-permissions: Shows only services with `service:read`. A weight for one node also needs `node:read`.
      responses:
        "200":
          description: The weights that operators have set.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/WeightRule" } } } }

  /v1/rutter/weights/{service}:
    get:
      operationId: readWeights
      tags: [deployments]
      summary: List the weights of a service
      x-permissions: Shows only services with `service:read`. A weight for one node also needs `node:read`.
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The weights that operators have set.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/WeightRule" } } } }

    put:
      operationId: setWeight
      tags: [deployments]
      summary: Set a weight
      x-permissions: "`service:write`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - name: weight
          in: query
          required: true
          schema: { type: integer, minimum: 1, maximum: 256 }
          description: The weight. To send an instance nothing, drain it.
        - { name: id, in: query, schema: { type: string }, description: Selects the instances with this ID. }
        - { name: node, in: query, schema: { type: string }, description: Selects the instances on this node. }
        - { name: tag, in: query, schema: { type: string }, description: Selects the instances with this tag. }
      responses:
        "200":
          description: The weight is stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/WeightEffect" } } }

    delete:
      operationId: removeWeight
      tags: [deployments]
      summary: Remove a weight
      description: Give the same selection with which the weight was set.
      x-permissions: "`service:write`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - { name: id, in: query, schema: { type: string }, description: Selects the instances with this ID. }
        - { name: node, in: query, schema: { type: string }, description: Selects the instances on this node. }
        - { name: tag, in: query, schema: { type: string }, description: Selects the instances with this tag. }
      responses:
        "200":
          description: Whether there was such a weight.
          content: { application/json: { schema: { type: boolean } } }

  /v1/rutter/service-ports/:
    get:
      operationId: listServicePorts
      tags: [deployments]
      summary: List all service ports
      x-permissions: Shows only services with `service:read`.
      responses:
        "200":
          description: The reserved ports.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/ServicePort" } } }

  /v1/rutter/service-ports/{service}:
    get:
      operationId: readServicePort
      tags: [deployments]
      summary: Read a service port
      x-permissions: Shows only services with `service:read`.
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The ports that lead to the service, beginning with its plain service port.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/ServicePort" } } }

    put:
      operationId: reserveServicePort
      tags: [deployments]
      summary: Reserve a service port
      x-permissions: "`service:write`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
        - name: port
          in: query
          schema: { type: integer, minimum: 0, maximum: 65535 }
          description: With the default of 0, the service keeps its port or gets a free one, by default from 22000 to 29999.
        - name: protocol
          in: query
          schema: { type: string, enum: [tcp, http] }
          description: With `http`, HAProxy balances each request. Without it, a port keeps its protocol, and a new port has `tcp`.
      responses:
        "200":
          description: The service has the port.
          content: { application/json: { schema: { $ref: "#/components/schemas/PortReservation" } } }
        "409":
          description: The port is taken or outside the allowed range, the service has another port, or no port is free.
          content: { text/plain: {} }

    delete:
      operationId: releaseServicePort
      tags: [deployments]
      summary: Release a service port
      x-permissions: "`service:write`."
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The service has no reserved port any more.
          content: { application/json: { schema: { type: boolean } } }
        "409":
          description: The service has only ports with a tag or options. Remove these as routes.
          content: { text/plain: {} }
