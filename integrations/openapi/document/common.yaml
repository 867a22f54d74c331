# What all other files share. They are merged into this one; see `src/lib.rs`.

openapi: "3.1.0"

info:
  title: rutter
  description: >-
    The HTTP API of a rutter agent: the endpoints that it shares with Consul, and its own below `/v1/rutter`. Each
    operation states in `x-permissions` what its token needs while ACLs are enabled. A parameter of the type `Present`
    counts whatever its value, so leave it out to turn it off. Later versions may add fields to responses.
  license: { name: Apache-2.0 OR MIT, identifier: Apache-2.0 OR MIT }

servers: [{ url: /, description: The agent that serves this document. }]

security: [{ token: [] }, { bearer: [] }, {}]

# An operation gets the traits that it names in its own `x-traits`, and always `errors`.
x-traits:
  errors:
    responses:
      "400": { $ref: "#/components/responses/400" }
      "403": { $ref: "#/components/responses/403" }
      "429": { $ref: "#/components/responses/429" }
      "500": { $ref: "#/components/responses/500" }
      "503": { $ref: "#/components/responses/503" }
  body: { responses: { "408": { $ref: "#/components/responses/408" }, "413": { $ref: "#/components/responses/413" } } }
  acl: { responses: { "401": { $ref: "#/components/responses/401" } } }
  coordinates: { responses: { "401": { $ref: "#/components/responses/401" } } }
  consistency:
    parameters:
      - { $ref: "#/components/parameters/stale" }
      - { $ref: "#/components/parameters/max_stale" }
      - { $ref: "#/components/parameters/consistent" }
    responses:
      "200":
        headers:
          X-Consul-KnownLeader: { $ref: "#/components/headers/X-Consul-KnownLeader" }
          X-Consul-LastContact: { $ref: "#/components/headers/X-Consul-LastContact" }
          X-Consul-Results-Filtered-By-ACLs: { $ref: "#/components/headers/X-Consul-Results-Filtered-By-ACLs" }
          X-Rutter-Age: { $ref: "#/components/headers/X-Rutter-Age" }
  blocking:
    parameters:
      - { $ref: "#/components/parameters/index" }
      - { $ref: "#/components/parameters/wait" }
    responses:
      "200":
        headers: { X-Consul-Index: { $ref: "#/components/headers/X-Consul-Index" } }
  past:
    parameters:
      - { $ref: "#/components/parameters/at" }
    responses:
      "410": { $ref: "#/components/responses/410" }
  dc: { parameters: [{ $ref: "#/components/parameters/dc" }] }
  cached: { parameters: [{ $ref: "#/components/parameters/cached" }] }
  filter: { parameters: [{ $ref: "#/components/parameters/filter" }] }
  tag: { parameters: [{ $ref: "#/components/parameters/tag" }] }
  node-meta: { parameters: [{ $ref: "#/components/parameters/node-meta" }] }
  near: { parameters: [{ $ref: "#/components/parameters/near" }] }
  subject:
    parameters:
      - name: service
        in: query
        schema: { type: string }
        description: Selects a service. You can combine it only with `node`.
      - { name: node, in: query, schema: { type: string }, description: Selects a node. }
      - { name: key, in: query, schema: { type: string }, description: Selects a key. }
      - { name: prefix, in: query, schema: { type: string }, description: Selects the keys with this prefix. }
      - { name: route, in: query, schema: { type: string }, description: "Selects this route, and the paths below it." }
      - { name: sessions, in: query, schema: { type: boolean, enum: [true] }, description: Selects all sessions. }

components:
  securitySchemes: { token: { type: apiKey, in: header, name: X-Consul-Token }, bearer: { type: http, scheme: bearer } }

  parameters:
    dc:
      name: dc
      in: query
      schema: { type: string }
      description: The datacenter to ask. The default is the agent's own datacenter.
    stale:
      name: stale
      in: query
      schema: { type: boolean, enum: [true] }
      description: Accepts the data that this node holds, which also works without a leader.
    max_stale:
      name: max_stale
      in: query
      schema: { $ref: "#/components/schemas/Duration" }
      description: Like `stale`, but asks the leader if this node is further behind than this time.
    consistent:
      name: consistent
      in: query
      schema: { type: boolean, enum: [true] }
      description: Has a majority of the servers confirm that the result is current. It excludes `stale` and `cached`.
    cached:
      name: cached
      in: query
      schema: { type: boolean, enum: [true] }
      description: Returns a current result while there is a leader, and a stale result otherwise.
    index:
      name: index
      in: query
      schema: { type: integer, minimum: 0 }
      description: Waits until the result is newer than this value of `X-Consul-Index`.
    wait:
      name: wait
      in: query
      schema: { $ref: "#/components/schemas/Duration" }
      description: The longest time to wait with `index`. By default it is 5 minutes, and at most 10.
    at:
      name: at
      in: query
      schema: { type: string }
      description: >-
        Reads the past: at an index, a duration ago such as `10m`, or at a time, which is in UTC unless it has an
        offset.
    filter:
      name: filter
      in: query
      schema: { type: string }
      description: An expression that selects rows, such as `Node.Meta.rack == 1`.
    tag:
      name: tag
      in: query
      schema: { type: array, items: { type: string } }
      description: Selects the instances that have this tag. If you repeat it, all tags must match.
    node-meta:
      name: node-meta
      in: query
      schema: { type: array, items: { type: string } }
      description: >-
        Selects the nodes that have this `KEY:VALUE` in their metadata. If you repeat it, all pairs must match.
    near:
      name: near
      in: query
      schema: { type: string }
      description: Sorts by the round-trip time from this node. `_agent` means the agent's own node.

  headers:
    X-Consul-Index:
      schema: { type: integer, minimum: 0 }
      description: The index of the result. Send it as `index` to wait for a change.
    X-Consul-KnownLeader:
      schema: { type: boolean }
      description: >-
        Whether the node knows a leader. As in Consul, blocking and cached reads of `health/service` report `false`.
    X-Consul-LastContact:
      schema: { type: integer, minimum: 0 }
      description: The milliseconds since the node last heard from the leader.
    X-Consul-Results-Filtered-By-ACLs:
      schema: { type: boolean }
      description: Present if the request has a token, and rows were left out because of its permissions.
    X-Rutter-Age:
      schema: { type: integer, minimum: 0 }
      description: "Present without a leader: the age of the data in seconds."

  responses:
    "400":
      description: >-
        The request is malformed. The text says what is wrong. As in Consul, there is no body if the path has an
        unprintable character.
      content: { text/plain: {} }
    "401":
      description: "The feature is disabled: ACLs, or network coordinates."
      content: { text/plain: {} }
    "403":
      description: >-
        The token is unknown, lacks a permission or exceeds a quota, or the agent's configuration blocks the request.
      content: { text/plain: {} }
    "408":
      description: The body arrived too slowly.
      content: { text/plain: {} }
    "410":
      description: The history no longer reaches back that far.
      content: { text/plain: {} }
    "413":
      description: The request is too large.
      content: { text/plain: {} }
    "429":
      description: You have exceeded a limit on requests or connections. Try again later.
      content: { text/plain: {} }
    "500":
      description: >-
        The request cannot be carried out. As in Consul, this covers many invalid values as well as `No cluster leader`,
        so read the text before you retry.
      content: { text/plain: {} }
    "503":
      description: The agent is overloaded. Try again after the time in `Retry-After`.
      content: { text/plain: {} }

  schemas:
    # A parameter with the schema `{ type: boolean, enum: [true] }` gets this type; see `src/portable.rs`.
    Present:
      description: >-
        Turns a parameter on. As in Consul, any other value does so too, even `false`. To turn the parameter off, leave
        it out.
      type: string
      enum: ["true"]
      x-enum-varnames: [Enabled]

    Duration:
      description: Numbers with units, such as `500ms`, `10s` or `1h30m`.
      type: string
      pattern: "^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|us|µs|ms|s|m|h))+)$"

    Created:
      description: The ID of an object that was stored.
      type: object
      required: [ID]
      properties:
        ID: { type: string, format: uuid }

    ReadMetadata:
      description: The headers of a read, which some responses repeat in their body.
      type: object
      properties:
        Index: { type: integer, minimum: 0 }
        LastContact: { type: integer, minimum: 0, description: In nanoseconds. }
        KnownLeader: { type: boolean }
        ConsistencyLevel: { type: string }
        NotModified: { type: boolean, description: Always `false`. }
        Backend: { type: integer, description: Always 0. }
        ResultsFilteredByACLs: { type: boolean }
