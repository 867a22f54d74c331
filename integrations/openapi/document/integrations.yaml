tags:
  - name: integrations
    x-displayName: Sources, sinks and virtual IPs
    description: >-
      A source brings instances from another system into the catalog. A sink updates another program from the catalog.

paths:
  /v1/rutter/sources:
    get:
      operationId: listSources
      tags: [integrations]
      summary: List sources
      x-permissions: "`agent:read`."
      responses:
        "200":
          description: The agent's sources, followed by the sources that run elsewhere or nowhere.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Source" } } } }

  /v1/rutter/sources/{kind}/{name}:
    delete:
      operationId: removeSource
      tags: [integrations]
      summary: Remove what an abandoned source has left
      description: This fails while a node still runs the source.
      x-permissions: "`operator:write`, and `service:write` and `node:write` for all names."
      parameters:
        - name: kind
          in: path
          required: true
          schema: { type: string }
          description: The first label of the block in the configuration.
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: The second label of the block in the configuration.
        - name: node
          in: query
          schema: { type: string }
          description: The node, for a source that each node runs for itself.
      responses:
        "200":
          description: The source's entries are removed.
          content: { application/json: { schema: { $ref: "#/components/schemas/SourceRemoval" } } }
        "404":
          description: Nothing is left of such a source.
          content: { text/plain: {} }

  /v1/sources/ecs/{name}/events:
    post:
      operationId: deliverEcsEvent
      tags: [integrations]
      summary: Deliver an event of Amazon ECS
      x-permissions: None. The sender presents the source's own secret.
      x-traits: [body]
      parameters:
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: The second label of the block in the configuration.
        - name: X-Rutter-Secret
          in: header
          schema: { type: string }
          description: The secret. You can also send it as the password of basic authentication.
      requestBody:
        description: An event of EventBridge.
        required: true
        content: { application/json: { schema: { type: object } } }
      responses:
        "200":
          description: The source has the event. The catalog follows later.
        "401":
          description: The secret is wrong or missing.
          content: { text/plain: {} }
        "404":
          description: There is no such source.
          content: { text/plain: {} }
        "503":
          description: The source does not run on this node now.
          content: { text/plain: {} }

  /v1/rutter/sinks:
    get:
      operationId: listSinks
      tags: [integrations]
      summary: List sinks
      x-permissions: "`agent:read`."
      responses:
        "200":
          description: The agent's sinks, followed by the sinks whose one writer is elsewhere.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Sink" } } } }

  /v1/rutter/sinks/{kind}/{name}:
    delete:
      operationId: removeSink
      tags: [integrations]
      summary: Forget an abandoned sink
      description: This applies to a sink with one writer, and fails while a node still runs it.
      x-permissions: "`operator:write`, and `service:write` and `node:write` for all names."
      parameters:
        - name: kind
          in: path
          required: true
          schema: { type: string }
          description: The first label of the block in the configuration.
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: The second label of the block in the configuration.
      responses:
        "200":
          description: Nothing waits for the sink any more.
        "404":
          description: Nothing is left of such a sink.
          content: { text/plain: {} }

  /v1/rutter/sinks/{kind}/{name}/{page}:
    get:
      operationId: readSinkPage
      tags: [integrations]
      summary: Read a page of a sink
      description: >-
        The pages `reload`, `hup` and `usr1` reload the sink's program with any method, so they also need `agent:write`.
      x-permissions: >-
        `agent:read`, and `service:read` and `node:read` for all names. A page that shows keys needs `key:read`.
      parameters:
        - name: kind
          in: path
          required: true
          schema: { type: string }
          description: The first label of the block in the configuration.
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: The second label of the block in the configuration.
        - name: page
          in: path
          required: true
          schema: { type: string }
          description: The name of the page, such as `status`.
      responses:
        "200":
          description: The page. Its content depends on the kind of the sink.
          content: { application/json: { schema: {} }, text/plain: {} }
          x-bodies:
            The page `status` of HAProxy: { $ref: "#/components/schemas/HaproxyStatus" }
            The page `status` of a template: { $ref: "#/components/schemas/TemplateStatus" }
        "404":
          description: There is no such sink or page.
          content: { text/plain: {} }

    put:
      operationId: putSinkPage
      tags: [integrations]
      summary: Call a page of a sink with PUT
      x-permissions: "`agent:write`, and the permissions for reading the page."
      parameters:
        - name: kind
          in: path
          required: true
          schema: { type: string }
          description: The first label of the block in the configuration.
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: The second label of the block in the configuration.
        - name: page
          in: path
          required: true
          schema: { type: string }
          description: The name of the page, such as `status`.
      responses:
        "200":
          description: The page. Its content depends on the kind of the sink.
          content: { application/json: { schema: {} }, text/plain: {} }
        "404":
          description: There is no such sink or page.
          content: { text/plain: {} }

    post:
      operationId: postSinkPage
      tags: [integrations]
      summary: Call a page of a sink with POST
      x-permissions: "`agent:write`, and the permissions for reading the page."
      parameters:
        - name: kind
          in: path
          required: true
          schema: { type: string }
          description: The first label of the block in the configuration.
        - name: name
          in: path
          required: true
          schema: { type: string }
          description: The second label of the block in the configuration.
        - name: page
          in: path
          required: true
          schema: { type: string }
          description: The name of the page, such as `status`.
      responses:
        "200":
          description: The page. Its content depends on the kind of the sink.
          content: { application/json: { schema: {} }, text/plain: {} }
        "404":
          description: There is no such sink or page.
          content: { text/plain: {} }

  /v1/rutter/vips:
    get:
      operationId: listVips
      tags: [integrations]
      summary: List virtual IPs
      x-permissions: "`agent:read`. Shows only instances with `service:read` and `node:read`."
      responses:
        "200":
          description: The virtual IPs, and what this node does with them.
          content: { application/json: { schema: { $ref: "#/components/schemas/VipList" } } }

  /v1/rutter/vips/{vip}:
    get:
      operationId: readVip
      tags: [integrations]
      summary: Read a virtual IP
      x-permissions: "`agent:read`. Shows only instances with `service:read` and `node:read`."
      parameters:
        - name: vip
          in: path
          required: true
          schema: { type: string }
          description: A name or an address, optionally followed by `:PORT`.
      responses:
        "200":
          description: The virtual IPs that match.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/VirtualIP" } } } }
        "404":
          description: No instance declares this virtual IP.
          content: { text/plain: {} }

  /v1/vips:
    get:
      operationId: listVipsAsDcos
      tags: [integrations]
      summary: List virtual IPs in the format of DC/OS
      x-permissions: Shows only instances with `service:read` and `node:read`.
      responses:
        "200":
          description: The virtual IPs that have endpoints.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [vip, protocol, backend]
                  properties:
                    vip: { type: string }
                    protocol: { type: string }
                    backend:
                      type: array
                      items:
                        type: object
                        required: [ip, port]
                        properties:
                          ip: { type: string }
                          port: { type: integer }
