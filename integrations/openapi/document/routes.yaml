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
      summary: Create, change or pause a route
      x-permissions: >-
        `service:write` on the target. A new path, another target, or a path that becomes less strict than its host also needs
        it on the owner of the host or port, who can hand a path over. A name that labels hold or that a wildcard reserves also
        needs it on their services. `operator:write` replaces these further rights, and is needed for a wildcard or in a
        reserved domain, unless the domain allows the service.
      x-traits: [body]
      parameters:
        - { name: cas, in: query, schema: { type: integer, minimum: 0 }, description: "The `ModifyIndex` that the route must have; 0 if it must not exist." }
      requestBody:
        description: The name, the service, and the fields to change.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/RouteChange" } } }
      responses:
        "200":
          description: The route is stored. Load balancers may not serve it yet.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteOutcome" } } }
        "409":
          description: >-
            The change would take a name down or expose it, the new service needs a tag, the port is outside the allowed range,
            or others have changed the route.
          content: { text/plain: {} }

    delete:
      operationId: removeRoute
      tags: [routes]
      summary: Remove a route
      description: The routes with paths below it stay.
      x-permissions: "`service:write` on the owner of the host or port, or `operator:write`."
      parameters:
        - { name: route, in: query, required: true, schema: { type: string }, description: "`HOST`, `HOST/PATH` or `:PORT`." }
        - { name: cas, in: query, schema: { type: integer, minimum: 0 }, description: "The `ModifyIndex` that the route must have." }
        - { name: force, in: query, schema: { type: boolean }, description: Accepts the harmful side effects. }
        - { name: dry-run, in: query, schema: { type: boolean }, description: Returns the outcome without changing anything. }
      responses:
        "200":
          description: There is no such route any more.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteOutcome" } } }
        "409":
          description: The removal would expose a name and `force` is not given, or others have changed the route.
          content: { text/plain: {} }

  /v1/rutter/route-file:
    get:
      operationId: exportRoutes
      tags: [routes]
      summary: Export routes
      description: Applying the response changes nothing. It has only references to password files and pages.
      x-permissions: Shows only routes to services with `service:write`, or for a token without any, with `service:read`.
      x-traits: [blocking, consistency, past]
      parameters:
        - { name: route, in: query, schema: { type: string }, description: "Selects this route, and the paths below it." }
        - { name: service, in: query, schema: { type: string }, description: Selects the routes to this service. }
      responses:
        "200":
          description: The routes, by name.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteFile" } } }

    put:
      operationId: applyRoutes
      tags: [routes]
      summary: Set many routes at once
      description: All routes change, or none does.
      x-permissions: "`service:write` on the service of each route, and whatever setting or removing that route alone needs."
      x-traits: [body]
      requestBody:
        description: The routes as they should be.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/RouteFile" } } }
      responses:
        "200":
          description: The routes are stored. Load balancers may not serve them yet.
          content: { application/json: { schema: { $ref: "#/components/schemas/RouteFileOutcome" } } }
        "409":
          description: The changes would take a name down, expose it or remove its protection, or others keep changing the routes.
          content: { text/plain: {} }

  /v1/rutter/route-effect:
    get:
      operationId: readWithdrawalEffect
      tags: [routes]
      summary: Read what depends on some instances
      description: It tells what services and routes lose if the selected instances go. Give `service`, `node` or both.
      x-permissions: Shows only routes to services with `service:read`.
      parameters:
        - { name: service, in: query, schema: { type: string }, description: Selects the instances of this service. }
        - { name: node, in: query, schema: { type: string }, description: Selects the instances on this node. }
        - { name: id, in: query, schema: { type: string }, description: Selects the instances with this ID. }
        - { name: tag, in: query, schema: { type: string }, description: Selects the instances with this tag. }
      responses:
        "200":
          description: A consequence of the kind `down` for each route, and what is left of each service.
          content: { application/json: { schema: { $ref: "#/components/schemas/Withdrawal" } } }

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
      parameters:
        - { name: force, in: query, schema: { type: boolean }, description: Accepts the harmful side effects. }
        - { name: dry-run, in: query, schema: { type: boolean }, description: Returns the outcome without changing anything. }
      requestBody:
        description: The certificate with its chain and key.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/CertificateUpload" } } }
      responses:
        "200":
          description: The certificate is stored. Load balancers may not present it yet.
          content: { application/json: { schema: { $ref: "#/components/schemas/CertificateOutcome" } } }
        "409":
          description: The change would harm another name, and `force` is not given.
          content: { text/plain: {} }

    post:
      operationId: revokeSiteCertificate
      tags: [routes]
      summary: Revoke an ordered certificate, and order its successor
      x-permissions: "`service:write` on the owner of the host, or `operator:write`."
      parameters:
        - { name: name, in: query, required: true, schema: { type: string }, description: The host. }
        - { name: force, in: query, schema: { type: boolean }, description: Revokes it although no successor can be ordered yet. }
        - { name: dry-run, in: query, schema: { type: boolean }, description: Returns the outcome without changing anything. }
      responses:
        "200":
          description: The certificate is revoked. Load balancers present it until its successor arrives.
          content: { application/json: { schema: { $ref: "#/components/schemas/CertificateOutcome" } } }
        "409":
          description: The limits allow no successor yet, and `force` is not given.
          content: { text/plain: {} }
        "503":
          description: The CA is still working. Repeat the request.
          content: { text/plain: {} }

    delete:
      operationId: removeSiteCertificate
      tags: [routes]
      summary: Remove a certificate, for all its names
      x-permissions: "`service:write` on the owners of its names, or `operator:write`."
      parameters:
        - { name: name, in: query, required: true, schema: { type: string }, description: One of its host names or wildcards. }
        - { name: force, in: query, schema: { type: boolean }, description: Accepts the harmful side effects. }
        - { name: dry-run, in: query, schema: { type: boolean }, description: Returns the outcome without changing anything. }
      responses:
        "200":
          description: The name has no certificate any more.
          content: { application/json: { schema: { $ref: "#/components/schemas/CertificateOutcome" } } }
        "409":
          description: The change would harm another name, and `force` is not given.
          content: { text/plain: {} }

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
      summary: Read which services may claim a domain or a path
      x-permissions: "`operator:read` for a domain. For a path, it shows the services with `service:read`, or all to the owner."
      parameters:
        - { name: domain, in: path, required: true, schema: { type: string }, description: "The domain, or `HOST/PATH`." }
      responses:
        "200":
          description: The rule for exactly this domain, or an empty list.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }

    put:
      operationId: allowDomain
      tags: [routes]
      summary: Reserve a domain for services, or hand a path over
      description: >-
        Only the allowed services and operators can then claim the domain, the hosts below it, and their wildcards. Existing
        routes stay. If several rules match a host, the longest domain decides. With a path, the services may serve that path of
        another service's host.
      x-permissions: "`operator:write`. For a path, `service:write` on the owner of the host is enough."
      parameters:
        - { name: domain, in: path, required: true, schema: { type: string }, description: "The domain, or `HOST/PATH`." }
        - name: service
          in: query
          schema: { type: array, items: { type: string } }
          description: The services to allow besides the earlier ones. For a domain, a final `*` makes a name a prefix.
        - { name: force, in: query, schema: { type: boolean }, description: Accepts the harmful side effects. }
        - { name: dry-run, in: query, schema: { type: boolean }, description: Returns the outcome without changing anything. }
      responses:
        "200":
          description: The rule as it is now.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }

    delete:
      operationId: disallowDomain
      tags: [routes]
      summary: Remove services from a domain, or stop reserving it
      x-permissions: "`operator:write`. For a path, `service:write` on the owner of the host is enough."
      parameters:
        - { name: domain, in: path, required: true, schema: { type: string }, description: "The domain, or `HOST/PATH`." }
        - name: service
          in: query
          schema: { type: array, items: { type: string } }
          description: The services to remove. Without this parameter, the domain is open to all services again.
        - { name: force, in: query, schema: { type: boolean }, description: Accepts the harmful side effects. }
        - { name: dry-run, in: query, schema: { type: boolean }, description: Returns the outcome without changing anything. }
      responses:
        "200":
          description: The rule as it is now, or an empty list.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/DomainRule" } } } }
