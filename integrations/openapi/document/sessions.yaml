tags:
  - name: sessions
    x-displayName: Sessions
    description: >-
      A session holds locks on keys. It ends when you destroy it, when its TTL expires, or when one of its checks
      becomes critical.

paths:
  /v1/session/create:
    put:
      operationId: createSession
      tags: [sessions]
      summary: Create a session
      x-permissions: "`session:write` for the session's node."
      x-traits: [dc, body]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                Name: { type: string }
                Node: { type: string, description: The default is the agent's node. }
                TTL:
                  $ref: "#/components/schemas/Duration"
                  description: >-
                    Renew the session within this time, which is between `session_ttl_min` and 24 hours. By default it
                    does not expire.
                LockDelay:
                  $ref: "#/components/schemas/Duration"
                  description: How long its keys cannot be locked after it has ended. The default is 15 seconds.
                Behavior:
                  type: string
                  enum: [release, delete]
                  description: What happens to its keys when it ends. The default is `release`.
                NodeChecks:
                  type: array
                  items: { type: string }
                  description: The checks of the node that it depends on. The default is `serfHealth`.
                Checks: { type: array, items: { type: string }, description: An older name of `NodeChecks`. }
                ServiceChecks: { type: array, items: { $ref: "#/components/schemas/SessionCheck" } }
      responses:
        "200":
          description: The session exists.
          content: { application/json: { schema: { $ref: "#/components/schemas/Created" } } }

  /v1/session/renew/{session}:
    put:
      operationId: renewSession
      tags: [sessions]
      summary: Renew a session
      x-permissions: "`session:write` for the session's node."
      x-traits: [dc]
      parameters:
        - name: session
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the session.
      responses:
        "200":
          description: The session, whose TTL starts again.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Session" } } } }
        "404":
          description: The session has ended, so its locks are lost.
          content: { text/plain: {} }

  /v1/session/destroy/{session}:
    put:
      operationId: destroySession
      tags: [sessions]
      summary: Destroy a session
      x-permissions: "`session:write` for the session's node."
      x-traits: [dc]
      parameters:
        - name: session
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the session.
      responses:
        "200":
          description: "`true`, even if the session did not exist."
          content: { application/json: { schema: { type: boolean } } }

  /v1/session/info/{session}:
    get:
      operationId: readSession
      tags: [sessions]
      summary: Read a session
      x-permissions: Shows only sessions with `session:read` for their node.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: session
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the session.
      responses:
        "200":
          description: The session, or an empty list.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Session" } } } }

  /v1/session/node/{node}:
    get:
      operationId: listNodeSessions
      tags: [sessions]
      summary: List the sessions of a node
      x-permissions: Shows only sessions with `session:read` for their node.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
      responses:
        "200":
          description: The sessions.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Session" } } } }

  /v1/session/list:
    get:
      operationId: listSessions
      tags: [sessions]
      summary: List all sessions
      x-permissions: Shows only sessions with `session:read` for their node.
      x-traits: [dc, consistency, blocking, past]
      responses:
        "200":
          description: The sessions.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Session" } } } }

  /v1/rutter/session-keys/{session}:
    get:
      operationId: listSessionKeys
      tags: [sessions]
      summary: List the keys that a session has locked
      x-permissions: Shows only keys with `key:read`.
      parameters:
        - name: session
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the session.
      responses:
        "200":
          description: The names of at most 1,000 keys.
          content: { application/json: { schema: { type: array, items: { type: string } } } }

components:
  schemas:
    Session:
      description: A holder of locks.
      type: object
      required: [ID, Name, Node, LockDelay, Behavior, TTL, NodeChecks, ServiceChecks, CreateIndex, ModifyIndex]
      properties:
        ID: { type: string, format: uuid }
        Name: { type: string }
        Node: { type: string }
        LockDelay: { type: integer, description: In nanoseconds. }
        Behavior: { type: string, enum: [release, delete] }
        TTL: { type: string, description: "A duration, or empty." }
        NodeChecks: { type: array, items: { type: string } }
        ServiceChecks: { type: [array, "null"], items: { $ref: "#/components/schemas/SessionCheck" } }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    SessionCheck:
      description: A check of an instance that a session depends on.
      type: object
      properties:
        ID: { type: string }
        Namespace: { type: string }
