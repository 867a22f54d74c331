tags:
  - name: routes
    x-displayName: Routes
    description: Use these endpoints to lead a host name or a port to a service, and to switch between its versions.

paths:
  /v1/rutter/routes:
    get:
      operationId: listRoutes
      tags: [routes]
      summary: List routes
      description: The list includes the service ports.
      x-permissions: Shows only routes to services with `service:read`.
      x-traits: [blocking, consistency, past]
      parameters:
        - { name: route, in: query, schema: { type: string }, description: "Selects this route, and the paths below it." }
        - { name: service, in: query, schema: { type: string }, description: Selects the routes to this service. }
      responses:
        "200":
          description: The routes, by name.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Route" } } } }

    put:
      operationId: setRoute
      tags: [routes]
      summary: Create or change a route
      x-permissions: >-
        `service:write` on the target. A new path or another target also needs it on the owner of the host or port. A name
        that labels serve, or served in the last ten minutes, also needs it on their services. `operator:write` replaces these
        further rights, and is needed for a wildcard or in a reserved domain, unless the domain allows the service.
      x-traits: [body]
      requestBody:
        description: The name, the service, and the fields to change.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/RouteChange" } } }
      responses:
        "200":
          description: The route is stored. Load balancers may not serve it yet.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteOutcome" } } }
        "409":
          description: The new target has no healthy instance, the port is outside the allowed range, or others keep changing the route.
          content: { text/plain: {} }

    delete:
      operationId: removeRoute
      tags: [routes]
      summary: Remove a route
      description: The routes with paths below it stay.
      x-permissions: "`service:write` on the owner of the host or port, or `operator:write`."
      parameters:
        - { name: route, in: query, required: true, schema: { type: string }, description: "`HOST`, `HOST/PATH` or `:PORT`." }
      responses:
        "200":
          description: There is no such route any more.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteOutcome" } } }
        "409":
          description: Others keep changing the route.
          content: { text/plain: {} }

  /v1/rutter/route-acme:
    get:
      operationId: readAcmeAccount
      tags: [routes]
      summary: Read the account at the CA
      x-permissions: "`operator:read`."
      responses:
        "200":
          description: The account, without its keys.
          content: { application/json: { schema: { $ref: "#/components/schemas/AcmeAccount" } } }

    put:
      operationId: setAcmeAccount
      tags: [routes]
      summary: Set up the CA for routes with HTTPS
      description: A server tries the settings at the CA before it stores them.
      x-permissions: "`operator:write`."
      x-traits: [body]
      requestBody:
        description: The settings to change.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/AcmeChange" } } }
      responses:
        "200":
          description: The account works, and is stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/AcmeAccount" } } }

    delete:
      operationId: removeAcmeAccount
      tags: [routes]
      summary: Forget the account at the CA
      description: The certificates stay in use, and are not renewed.
      x-permissions: "`operator:write`."
      responses:
        "200":
          description: There is no account any more.
          content: { application/json: { schema: { $ref: "#/components/schemas/AcmeAccount" } } }

  /v1/rutter/route-certificates:
    get:
      operationId: listSiteCertificates
      tags: [routes]
      summary: List the certificates of sites
      x-permissions: Shows only the names whose owners have `service:read`, or all with `operator:read`.
      responses:
        "200":
          description: The certificates by name, without their keys.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/SiteCertificate" } } } }

    put:
      operationId: storeSiteCertificate
      tags: [routes]
      summary: Store your own certificate
      description: It replaces the certificates of all its names, unless clients would reject it.
      x-permissions: "`service:write` on the owner of each name. A wildcard or a name without a route needs `operator:write`."
      x-traits: [body]
      requestBody:
        description: The certificate with its chain and key.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/CertificateUpload" } } }
      responses:
        "200":
          description: The certificate is stored. Load balancers may not present it yet.
          content: { application/json: { schema: { $ref: "#/components/schemas/CertificateOutcome" } } }

    delete:
      operationId: removeSiteCertificate
      tags: [routes]
      summary: Remove a certificate, for all its names
      x-permissions: "`service:write` on the owners of its names, or `operator:write`."
      parameters:
        - { name: name, in: query, required: true, schema: { type: string }, description: One of its host names or wildcards. }
      responses:
        "200":
          description: The name has no certificate any more.
          content: { application/json: { schema: { $ref: "#/components/schemas/CertificateOutcome" } } }

  /v1/rutter/route-domains/:
    get:
      operationId: listDomainRules
      tags: [routes]
      summary: List the reserved domains
      x-permissions: "`operator:read`."
      responses:
        "200":
          description: The rules, by domain.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }

  /v1/rutter/route-domains/{domain}:
    get:
      operationId: readDomainRule
      tags: [routes]
      summary: Read which services may claim a domain
      x-permissions: "`operator:read`."
      parameters:
        - { name: domain, in: path, required: true, schema: { type: string }, description: The domain. }
      responses:
        "200":
          description: The rule for exactly this domain, or an empty list.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }

    put:
      operationId: allowDomain
      tags: [routes]
      summary: Reserve a domain for services
      description: >-
        Only the allowed services and operators can then claim the domain, the hosts below it, and their wildcards. Existing
        routes stay. If several rules match a host, the longest domain decides.
      x-permissions: "`operator:write`."
      parameters:
        - { name: domain, in: path, required: true, schema: { type: string }, description: The domain. }
        - name: service
          in: query
          schema: { type: array, items: { type: string } }
          description: The services to allow besides the earlier ones.
      responses:
        "200":
          description: The rule as it is now.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }

    delete:
      operationId: disallowDomain
      tags: [routes]
      summary: Remove services from a domain, or stop reserving it
      x-permissions: "`operator:write`."
      parameters:
        - { name: domain, in: path, required: true, schema: { type: string }, description: The domain. }
        - name: service
          in: query
          schema: { type: array, items: { type: string } }
          description: The services to remove. Without this parameter, the domain is open to all services again.
      responses:
        "200":
          description: The rule as it is now, or an empty list.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }
