tags:
  - name: events
    x-displayName: Streams and events
    description: >-
      A stream sends you each new result of a read. An event is a small message that gossip carries to the agents, and
      is not stored.

paths:
  /v1/rutter/stream/{path}:
    get:
      operationId: followStream
      tags: [events]
      summary: Follow a read as server-sent events
      description: >-
        Each event holds a whole response, and its ID is the index of that response. You can add the parameters of the
        read, except `raw` and `at`. An event of the type `status` reports a missing leader, and `end` reports the error
        that ends the stream.
      x-permissions: The permissions of the read that you follow, such as `key:read`.
      x-traits: [dc]
      parameters:
        - name: path
          in: path
          required: true
          schema: { type: string }
          description: >-
            `service/NAME`, `kv/KEY`, `kv/PREFIX/`, or the path below `/v1/` of a read of the catalog, health, sessions
            or config entries. Do not escape its slashes.
        - name: index
          in: query
          schema: { type: integer, minimum: 0 }
          description: The ID of the last event that you have received.
        - name: Last-Event-ID
          in: header
          schema: { type: integer, minimum: 0 }
          description: The same as `index`, and takes precedence over it.
        - name: interval
          in: query
          schema: { $ref: "#/components/schemas/Duration" }
          description: The shortest time between two events, at most 10 minutes.
      responses:
        "200":
          description: The events, until you close the connection.
          content: { text/event-stream: {} }
          x-bodies:
            The event `status`: { $ref: "#/components/schemas/StreamStatus" }
            The event `end`: { $ref: "#/components/schemas/StreamEnd" }
        "404":
          description: This path cannot be followed.
          content: { text/plain: {} }

  /v1/event/fire/{name}:
    put:
      operationId: fireEvent
      tags: [events]
      summary: Fire an event
      x-permissions: "`event:write`."
      x-traits: [dc, body]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the event. }
        - name: node
          in: query
          schema: { type: string }
          description: A regular expression for the names of the nodes that receive the event.
        - name: service
          in: query
          schema: { type: string }
          description: A regular expression for a service that those nodes must have.
        - name: tag
          in: query
          schema: { type: string }
          description: A regular expression for a tag of that service.
      requestBody:
        description: The payload. The whole event must fit into 512 bytes.
        content: { application/octet-stream: { schema: { type: string, format: binary } } }
      responses:
        "200":
          description: The event is on its way.
          content: { application/json: { schema: { $ref: "#/components/schemas/Event" } } }

  /v1/event/list:
    get:
      operationId: listEvents
      tags: [events]
      summary: List recent events
      description: The index identifies the newest event. It does not grow, so compare it only for equality.
      x-permissions: Shows only events with `event:read`.
      x-traits: [blocking]
      parameters:
        - { name: name, in: query, schema: { type: string }, description: Returns only events of this name. }
      responses:
        "200":
          description: At most the last 256 events that reached this agent, the oldest first.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Event" } } } }

components:
  schemas:
    Event:
      description: A message to agents.
      type: object
      required: [ID, Name, Payload, NodeFilter, ServiceFilter, TagFilter, Version, LTime]
      properties:
        ID: { type: string, format: uuid }
        Name: { type: string }
        Payload: { type: [string, "null"], contentEncoding: base64, description: In base64. }
        NodeFilter: { type: string }
        ServiceFilter: { type: string }
        TagFilter: { type: string }
        Version: { type: integer, description: Always 1. }
        LTime: { type: integer, minimum: 0, description: "The Lamport time, which orders events." }
