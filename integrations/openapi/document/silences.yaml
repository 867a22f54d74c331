paths:
  /v1/rutter/silences/{kind}:
    put:
      operationId: silenceFindings
      tags: [operator]
      summary: Silence findings that are intended
      description: >-
        Silenced findings raise no alert and no exit code. `GET /v1/rutter/health` lists them under `Silences`. A silence
        replaces an earlier one with the same kind, node, service and component.
      x-permissions: "`operator:write`."
      parameters:
        - $ref: "#/components/parameters/SilencedKind"
        - $ref: "#/components/parameters/SilencedNode"
        - $ref: "#/components/parameters/SilencedService"
        - $ref: "#/components/parameters/SilencedComponent"
        - name: reason
          in: query
          schema: { type: string }
          description: Why the findings are intended, in at most 256 bytes.
        - name: for
          in: query
          schema: { type: string }
          description: The time after which the silence expires, such as `72h`. By default it stays until you remove it.
      responses:
        "200":
          description: The silence is stored.
          content: { application/json: { schema: { type: boolean } } }
        "400":
          description: The kind is unknown, a parameter is invalid, or there are 256 silences already.
          content: { text/plain: {} }
    delete:
      operationId: removeSilence
      tags: [operator]
      summary: Remove a silence
      x-permissions: "`operator:write`."
      parameters:
        - $ref: "#/components/parameters/SilencedKind"
        - $ref: "#/components/parameters/SilencedNode"
        - $ref: "#/components/parameters/SilencedService"
        - $ref: "#/components/parameters/SilencedComponent"
      responses:
        "200":
          description: Whether there was a silence with exactly this kind, node, service and component.
          content: { application/json: { schema: { type: boolean } } }

components:
  parameters:
    SilencedKind:
      name: kind
      in: path
      required: true
      schema: { type: string }
      description: The kind of the findings, such as `no-tolerance`.
    SilencedNode:
      name: node
      in: query
      schema: { type: string }
      description: Selects only findings about this node.
    SilencedService:
      name: service
      in: query
      schema: { type: string }
      description: Selects only findings about this service.
    SilencedComponent:
      name: component
      in: query
      schema: { type: string }
      description: Selects only findings of this source or sink, as `KIND/NAME`.
