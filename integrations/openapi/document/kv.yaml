tags:
  - name: kv
    x-displayName: Keys and transactions
    description: >-
      The key-value store holds small values, such as settings and locks. A transaction changes several keys or catalog
      entries at once.

paths:
  /v1/kv/{key}:
    get:
      operationId: readKey
      tags: [kv]
      summary: Read a key or a prefix
      x-permissions: >-
        `key:read`. A list shows only such keys, and needs `key:list` if `acl.enable_key_list_policy` is set.
      x-traits: [dc, consistency, blocking, past]
      parameters:
        - name: key
          in: path
          required: true
          schema: { type: string }
          description: The key or the prefix. It can contain slashes, and a prefix can be empty.
        - name: raw
          in: query
          schema: { type: boolean, enum: [true] }
          description: Returns the value of a single key as it is, without JSON.
        - name: recurse
          in: query
          schema: { type: boolean, enum: [true] }
          description: Returns all keys that begin with `key`.
        - name: keys
          in: query
          schema: { type: boolean, enum: [true] }
          description: Returns only the names of the keys that begin with `key`.
        - name: separator
          in: query
          schema: { type: string }
          description: >-
            With `keys`, cuts each name after the first separator that follows the prefix, as in a directory listing.
      responses:
        "200":
          description: The entries, the names with `keys`, or the value with `raw`.
          content:
            application/json:
              schema:
                anyOf:
                  - { type: array, items: { $ref: "#/components/schemas/KeyEntry" } }
                  - { type: array, items: { type: string } }
            text/plain: {}
        "404":
          description: No key matches. The response has `X-Consul-Index`, so you can wait for the key.

    put:
      operationId: writeKey
      tags: [kv]
      summary: Write a key
      description: You can give only one of `cas`, `acquire` and `release`.
      x-permissions: "`key:write`."
      x-traits: [dc, body]
      parameters:
        - name: key
          in: path
          required: true
          schema: { type: string }
          description: The key or the prefix. It can contain slashes, and a prefix can be empty.
        - name: flags
          in: query
          schema: { type: integer, minimum: 0 }
          description: A number that is stored with the value, for your own use.
        - name: cas
          in: query
          schema: { type: integer, minimum: 0 }
          description: Writes only if the key has this `ModifyIndex`. With 0, writes only if the key does not exist.
        - name: acquire
          in: query
          schema: { type: string, format: uuid }
          description: Writes only if this session gets or holds the lock on the key.
        - name: release
          in: query
          schema: { type: string, format: uuid }
          description: Writes only if this session holds the lock, and releases it.
      requestBody:
        description: The value. `limits.kv_max_value_size` limits its size.
        content: { application/octet-stream: { schema: { type: string, format: binary } } }
      responses:
        "200":
          description: Whether the key was written. A condition that fails gives `false`, not an error.
          content: { application/json: { schema: { type: boolean } } }

    delete:
      operationId: deleteKey
      tags: [kv]
      summary: Delete a key
      description: >-
        If you add `?recurse` to the URL, the agent deletes all keys that begin with `key`. As in Consul, it does so even
        for `recurse=false`. Generated clients therefore lack this parameter: to delete a prefix with them, run a
        transaction with the verb `delete-tree`.
      x-permissions: "`key:write`, with `recurse` for the whole prefix."
      x-traits: [dc]
      parameters:
        - name: key
          in: path
          required: true
          schema: { type: string }
          description: The key or the prefix. It can contain slashes, and a prefix can be empty.
        - name: cas
          in: query
          schema: { type: integer, minimum: 0 }
          description: Deletes only if the key has this `ModifyIndex`.
      responses:
        "200":
          description: "`false` if the condition of `cas` failed."
          content: { application/json: { schema: { type: boolean } } }

  /v1/txn:
    put:
      operationId: runTransaction
      tags: [kv]
      summary: Run a transaction
      description: Each operation sees the changes of the operations before it. If one fails, nothing is written.
      x-permissions: Each operation needs the permission of its own endpoint, such as `key:write`.
      x-traits: [dc, consistency, body]
      requestBody:
        description: At most 128 operations, each with one of `KV`, `Node`, `Service` and `Check`.
        required: true
        content:
          application/json:
            schema:
              type: array
              items: { $ref: "#/components/schemas/TransactionOperation" }
      responses:
        "200":
          description: All operations succeeded.
          content: { application/json: { schema: { $ref: "#/components/schemas/TransactionResult" } } }
        "409":
          description: An operation failed or was not permitted, and nothing was written.
          content: { application/json: { schema: { $ref: "#/components/schemas/TransactionResult" } } }

components:
  schemas:
    CatalogVerb:
      description: What a transaction does with a catalog entry. `cas` and `delete-cas` compare its `ModifyIndex`.
      type: string
      enum: [get, set, cas, delete, delete-cas]

    KeyEntry:
      description: A key with its value.
      type: object
      required: [Key, Value, Flags, LockIndex, CreateIndex, ModifyIndex]
      properties:
        Key: { type: string }
        Value:
          type: [string, "null"]
          contentEncoding: base64
          description: The value in base64; `null` if it is empty.
        Flags: { type: integer, minimum: 0, description: The number that the writer stored with the value. }
        Session: { type: string, description: The session that holds the lock. }
        LockIndex: { type: integer, minimum: 0, description: How often the lock has been acquired. }
        ValueSize:
          type: integer
          minimum: 0
          description: "With `at`: the size of a value that the history no longer holds."
        ValueHash: { type: string, description: "With `at`: the hash of such a value." }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    TransactionOperation:
      description: One operation of a transaction.
      type: object
      properties:
        KV:
          type: object
          required: [Verb, Key]
          properties:
            Verb:
              type: string
              enum:
                [get, get-or-empty, get-tree, set, cas, lock, unlock, check-index, check-session,
                check-not-exists, delete, delete-cas, delete-tree]
            Key: { type: string }
            Value: { type: string, contentEncoding: base64, description: In base64. }
            Flags: { type: integer, minimum: 0 }
            Index:
              type: integer
              minimum: 0
              description: The `ModifyIndex` that `cas`, `delete-cas` and `check-index` expect.
            Session: { type: string, description: "The session for `lock`, `unlock` and `check-session`." }
        Node:
          type: object
          required: [Verb, Node]
          properties:
            Verb: { $ref: "#/components/schemas/CatalogVerb" }
            Node: { $ref: "#/components/schemas/Node" }
        Service:
          type: object
          required: [Verb, Node, Service]
          properties:
            Verb: { $ref: "#/components/schemas/CatalogVerb" }
            Node: { type: string, minLength: 1 }
            Service: { $ref: "#/components/schemas/Instance" }
        Check:
          type: object
          required: [Verb, Check]
          properties:
            Verb: { $ref: "#/components/schemas/CatalogVerb" }
            Check: { $ref: "#/components/schemas/Check" }

    TransactionResult:
      description: The outcome of a transaction. Only a transaction without writes has the metadata of a read.
      type: object
      allOf: [{ $ref: "#/components/schemas/ReadMetadata" }]
      required: [Results, Errors]
      properties:
        Results:
          type: [array, "null"]
          items:
            type: object
            properties:
              KV: { $ref: "#/components/schemas/KeyEntry" }
              Node: { $ref: "#/components/schemas/Node" }
              Service: { $ref: "#/components/schemas/Instance" }
              Check: { $ref: "#/components/schemas/Check" }
        Errors:
          type: [array, "null"]
          items:
            type: object
            required: [OpIndex, What]
            properties:
              OpIndex: { type: integer, description: "The position of the operation, from 0." }
              What: { type: string, description: Why it failed. }
