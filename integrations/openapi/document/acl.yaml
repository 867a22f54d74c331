tags:
  - name: acl
    x-displayName: Access control
    description: >-
      A token gets its permissions from policies, roles and identities. An auth method issues tokens to programs that
      present a JWT.

paths:
  /v1/acl/bootstrap:
    put:
      operationId: bootstrapAcls
      tags: [acl]
      summary: Create the first token
      x-permissions: None. It works only once.
      x-traits: [dc, acl, body]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                BootstrapSecret:
                  type: string
                  format: uuid
                  description: The secret that the token gets. The default is a random secret.
      responses:
        "200":
          description: A token with all permissions.
          content:
            application/json:
              schema:
                type: object
                allOf: [{ $ref: "#/components/schemas/Token" }]
                required: [ID]
                properties:
                  ID: { type: string, description: The same as `SecretID`. }

  /v1/acl/tokens:
    get:
      operationId: listTokens
      tags: [acl]
      summary: List tokens
      description: You can give one of these parameters at a time.
      x-permissions: "`acl:read`. The secrets need `acl:write`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - name: policy
          in: query
          schema: { type: string, format: uuid }
          description: Selects the tokens that have this policy.
        - name: role
          in: query
          schema: { type: string, format: uuid }
          description: Selects the tokens that have this role.
        - name: servicename
          in: query
          schema: { type: string }
          description: Selects the tokens that have the identity of this service.
        - name: authmethod
          in: query
          schema: { type: string }
          description: Selects the tokens that this auth method has issued.
      responses:
        "200":
          description: The tokens.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Token" } } } }

  /v1/acl/token:
    put:
      operationId: createToken
      tags: [acl]
      summary: Create a token
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      requestBody: { required: true, content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } } }
      responses:
        "200":
          description: The token with its secret.
          content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } }

  /v1/acl/token/self:
    get:
      operationId: readOwnToken
      tags: [acl]
      summary: Read your own token
      x-permissions: None, but the request must carry a token.
      x-traits: [dc, consistency, blocking, acl]
      responses:
        "200":
          description: The token.
          content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } }

  /v1/acl/token/{accessor}:
    get:
      operationId: readToken
      tags: [acl]
      summary: Read a token
      description: For a token that does not exist, the status is 403.
      x-permissions: "`acl:read`. The secret needs `acl:write`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - name: accessor
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The accessor ID of the token.
        - name: expanded
          in: query
          schema: { type: boolean, enum: [true] }
          description: Adds all policies and roles that apply to the token, and the agent's defaults.
      responses:
        "200":
          description: The token.
          content:
            application/json:
              schema:
                type: object
                allOf: [{ $ref: "#/components/schemas/Token" }]
                properties:
                  ExpandedPolicies: { type: array, items: { $ref: "#/components/schemas/Policy" } }
                  ExpandedRoles: { type: array, items: { $ref: "#/components/schemas/Role" } }
                  AgentACLDefaultPolicy: { type: string }
                  AgentACLDownPolicy: { type: string }
                  ResolvedByAgent: { type: string }
                  NamespaceDefaultPolicyIDs: { type: "null" }
                  NamespaceDefaultRoleIDs: { type: "null" }

    put:
      operationId: updateToken
      tags: [acl]
      summary: Replace a token's description and permissions
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - name: accessor
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The accessor ID of the token.
        - name: if-hash
          in: query
          schema: { type: string }
          description: Replaces it only if it still has this `Hash`, and answers 409 otherwise. Not in Consul.
      requestBody: { required: true, content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } } }
      responses:
        "409":
          description: It has another hash than `if-hash`.
          content: { text/plain: {} }
        "200":
          description: The changed token.
          content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } }

    delete:
      operationId: deleteToken
      tags: [acl]
      summary: Delete a token
      description: You cannot delete the anonymous token, or the token of the request.
      x-permissions: "`acl:write`."
      x-traits: [dc, acl]
      parameters:
        - name: accessor
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The accessor ID of the token.
      responses:
        "200":
          description: The token is deleted.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: There is no such token.
          content: { text/plain: {} }

  /v1/acl/token/{accessor}/clone:
    put:
      operationId: cloneToken
      tags: [acl]
      summary: Copy a token
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - name: accessor
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The accessor ID of the token.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                Description: { type: string, description: The default is the description of the original. }
      responses:
        "200":
          description: A new token with the same permissions.
          content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } }

  /v1/acl/policies:
    get:
      operationId: listPolicies
      tags: [acl]
      summary: List policies
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      responses:
        "200":
          description: The policies.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Policy" } } } }

  /v1/acl/policy:
    put:
      operationId: createPolicy
      tags: [acl]
      summary: Create a policy
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - name: known-rules-only
          in: query
          schema: { type: boolean, enum: [true] }
          description: Refuses a policy with an unknown rule, which would have no effect. Not in Consul.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }
      responses:
        "200":
          description: The new policy.
          content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }

  /v1/acl/policy/{id}:
    get:
      operationId: readPolicy
      tags: [acl]
      summary: Read a policy
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the policy.
      responses:
        "200":
          description: The policy.
          content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }
        "404":
          description: There is no such policy.
          content: { text/plain: {} }

    put:
      operationId: updatePolicy
      tags: [acl]
      summary: Replace a policy
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the policy.
        - name: known-rules-only
          in: query
          schema: { type: boolean, enum: [true] }
          description: Refuses a policy with an unknown rule, which would have no effect. Not in Consul.
        - name: if-hash
          in: query
          schema: { type: string }
          description: Replaces it only if it still has this `Hash`, and answers 409 otherwise. Not in Consul.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }
      responses:
        "409":
          description: It has another hash than `if-hash`.
          content: { text/plain: {} }
        "200":
          description: The changed policy.
          content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }

    delete:
      operationId: deletePolicy
      tags: [acl]
      summary: Delete a policy
      x-permissions: "`acl:write`."
      x-traits: [dc, acl]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the policy.
      responses:
        "200":
          description: The policy is deleted.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: There is no such policy.
          content: { text/plain: {} }

  /v1/acl/policy/name/{name}:
    get:
      operationId: readPolicyByName
      tags: [acl]
      summary: Read a policy by its name
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the policy. }
      responses:
        "200":
          description: The policy.
          content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }
        "404":
          description: There is no such policy.
          content: { text/plain: {} }

  /v1/acl/roles:
    get:
      operationId: listRoles
      tags: [acl]
      summary: List roles
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - name: policy
          in: query
          schema: { type: string, format: uuid }
          description: Selects the roles that have this policy.
      responses:
        "200":
          description: The roles.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Role" } } } }

  /v1/acl/role:
    put:
      operationId: createRole
      tags: [acl]
      summary: Create a role
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      requestBody: { required: true, content: { application/json: { schema: { $ref: "#/components/schemas/Role" } } } }
      responses:
        "200":
          description: The new role.
          content: { application/json: { schema: { $ref: "#/components/schemas/Role" } } }

  /v1/acl/role/{id}:
    get:
      operationId: readRole
      tags: [acl]
      summary: Read a role
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the role.
      responses:
        "200":
          description: The role.
          content: { application/json: { schema: { $ref: "#/components/schemas/Role" } } }
        "404":
          description: There is no such role.
          content: { text/plain: {} }

    put:
      operationId: updateRole
      tags: [acl]
      summary: Replace a role
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the role.
        - name: if-hash
          in: query
          schema: { type: string }
          description: Replaces it only if it still has this `Hash`, and answers 409 otherwise. Not in Consul.
      requestBody: { required: true, content: { application/json: { schema: { $ref: "#/components/schemas/Role" } } } }
      responses:
        "409":
          description: It has another hash than `if-hash`.
          content: { text/plain: {} }
        "200":
          description: The changed role.
          content: { application/json: { schema: { $ref: "#/components/schemas/Role" } } }

    delete:
      operationId: deleteRole
      tags: [acl]
      summary: Delete a role
      x-permissions: "`acl:write`."
      x-traits: [dc, acl]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the role.
      responses:
        "200":
          description: The role is deleted.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: There is no such role.
          content: { text/plain: {} }

  /v1/acl/role/name/{name}:
    get:
      operationId: readRoleByName
      tags: [acl]
      summary: Read a role by its name
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the role. }
      responses:
        "200":
          description: The role.
          content: { application/json: { schema: { $ref: "#/components/schemas/Role" } } }
        "404":
          description: There is no such role.
          content: { text/plain: {} }

  /v1/acl/auth-methods:
    get:
      operationId: listAuthMethods
      tags: [acl]
      summary: List auth methods
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      responses:
        "200":
          description: The auth methods.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/AuthMethod" } } } }

  /v1/acl/auth-method:
    put:
      operationId: createAuthMethod
      tags: [acl]
      summary: Create an auth method
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/AuthMethod" } } }
      responses:
        "200":
          description: The new auth method.
          content: { application/json: { schema: { $ref: "#/components/schemas/AuthMethod" } } }

  /v1/acl/auth-method/{name}:
    get:
      operationId: readAuthMethod
      tags: [acl]
      summary: Read an auth method
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the auth method. }
      responses:
        "200":
          description: The auth method.
          content: { application/json: { schema: { $ref: "#/components/schemas/AuthMethod" } } }
        "404":
          description: There is no such auth method.
          content: { text/plain: {} }

    put:
      operationId: updateAuthMethod
      tags: [acl]
      summary: Replace an auth method
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the auth method. }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/AuthMethod" } } }
      responses:
        "200":
          description: The changed auth method.
          content: { application/json: { schema: { $ref: "#/components/schemas/AuthMethod" } } }

    delete:
      operationId: deleteAuthMethod
      tags: [acl]
      summary: Delete an auth method
      x-permissions: "`acl:write`."
      x-traits: [dc, acl]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The name of the auth method. }
      responses:
        "200":
          description: The auth method is deleted.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: There is no such auth method.
          content: { text/plain: {} }

  /v1/acl/binding-rules:
    get:
      operationId: listBindingRules
      tags: [acl]
      summary: List binding rules
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - { name: authmethod, in: query, schema: { type: string }, description: Selects the rules of this auth method. }
      responses:
        "200":
          description: The binding rules.
          content:
            application/json: { schema: { type: array, items: { $ref: "#/components/schemas/BindingRule" } } }

  /v1/acl/binding-rule:
    put:
      operationId: createBindingRule
      tags: [acl]
      summary: Create a binding rule
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/BindingRule" } } }
      responses:
        "200":
          description: The new binding rule.
          content: { application/json: { schema: { $ref: "#/components/schemas/BindingRule" } } }

  /v1/acl/binding-rule/{id}:
    get:
      operationId: readBindingRule
      tags: [acl]
      summary: Read a binding rule
      x-permissions: "`acl:read`."
      x-traits: [dc, consistency, blocking, acl]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the binding rule.
      responses:
        "200":
          description: The binding rule.
          content: { application/json: { schema: { $ref: "#/components/schemas/BindingRule" } } }
        "404":
          description: There is no such binding rule.
          content: { text/plain: {} }

    put:
      operationId: updateBindingRule
      tags: [acl]
      summary: Replace a binding rule
      x-permissions: "`acl:write`."
      x-traits: [dc, acl, body]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the binding rule.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/BindingRule" } } }
      responses:
        "200":
          description: The changed binding rule.
          content: { application/json: { schema: { $ref: "#/components/schemas/BindingRule" } } }

    delete:
      operationId: deleteBindingRule
      tags: [acl]
      summary: Delete a binding rule
      x-permissions: "`acl:write`."
      x-traits: [dc, acl]
      parameters:
        - name: id
          in: path
          required: true
          schema: { type: string, format: uuid }
          description: The ID of the binding rule.
      responses:
        "200":
          description: The binding rule is deleted.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: There is no such binding rule.
          content: { text/plain: {} }

  /v1/acl/login:
    post:
      operationId: logIn
      tags: [acl]
      summary: Exchange a JWT for a token
      x-permissions: None. The JWT must be valid and match a binding rule.
      x-traits: [dc, acl, body]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [AuthMethod, BearerToken]
              properties:
                AuthMethod: { type: string, minLength: 1, description: The name of the auth method. }
                BearerToken: { type: string, minLength: 1, description: The JWT. }
                Meta:
                  type: object
                  additionalProperties: { type: string }
                  description: Added to the token's description.
      responses:
        "200":
          description: The new token.
          content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } }

  /v1/acl/logout:
    post:
      operationId: logOut
      tags: [acl]
      summary: Delete the token of a login
      x-permissions: None, but the request must carry a token from a login.
      x-traits: [dc, acl]
      responses:
        "200":
          description: The token is deleted.
          content: { application/json: { schema: { type: boolean } } }

  /v1/acl/templated-policies:
    get:
      operationId: listPolicyTemplates
      tags: [acl]
      summary: List the templates for policies
      x-permissions: "`acl:read`."
      x-traits: [dc, acl]
      responses:
        "200":
          description: The built-in templates by name.
          content:
            application/json:
              schema: { type: object, additionalProperties: { $ref: "#/components/schemas/PolicyTemplate" } }

  /v1/acl/templated-policy/name/{template}:
    get:
      operationId: readPolicyTemplate
      tags: [acl]
      summary: Read a template for policies
      x-permissions: "`acl:read`."
      x-traits: [dc, acl]
      parameters:
        - name: template
          in: path
          required: true
          schema: { type: string }
          description: The name of the template, such as `builtin/service`.
      responses:
        "200":
          description: The template.
          content: { application/json: { schema: { $ref: "#/components/schemas/PolicyTemplate" } } }

  /v1/acl/templated-policy/preview/{template}:
    post:
      operationId: previewPolicyTemplate
      tags: [acl]
      summary: Show the policy that a template gives
      x-permissions: "`acl:read`."
      x-traits: [dc, acl, body]
      parameters:
        - name: template
          in: path
          required: true
          schema: { type: string }
          description: The name of the template, such as `builtin/service`.
      requestBody: { content: { application/json: { schema: { $ref: "#/components/schemas/TemplateVariables" } } } }
      responses:
        "200":
          description: The policy, which is not stored.
          content: { application/json: { schema: { $ref: "#/components/schemas/Policy" } } }

  /v1/internal/acl/authorize:
    post:
      operationId: testPermissions
      tags: [acl]
      summary: Test your own permissions
      x-permissions: None.
      x-traits: [dc, acl, body]
      requestBody:
        description: At most 64 permissions.
        required: true
        content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Permission" } } } }
      responses:
        "200":
          description: The decision for each permission.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  allOf: [{ $ref: "#/components/schemas/Permission" }]
                  required: [Allow]
                  properties:
                    Allow: { type: boolean }

  /v1/acl/replication:
    get:
      operationId: readReplication
      tags: [acl]
      summary: Read the state of ACL replication
      x-permissions: None.
      x-traits: [dc, acl]
      responses:
        "200":
          description: How far this datacenter has copied the ACLs of the primary datacenter.
          content:
            application/json:
              schema:
                type: object
                required:
                  [Enabled, Running, SourceDatacenter, ReplicationType, ReplicatedIndex, ReplicatedRoleIndex,
                  ReplicatedTokenIndex, LastSuccess, LastError, LastErrorMessage]
                properties:
                  Enabled: { type: boolean }
                  Running: { type: boolean }
                  SourceDatacenter: { type: string }
                  ReplicationType: { type: string }
                  ReplicatedIndex: { type: integer, minimum: 0 }
                  ReplicatedRoleIndex: { type: integer, minimum: 0 }
                  ReplicatedTokenIndex: { type: integer, minimum: 0 }
                  LastSuccess: { type: string, format: date-time, description: A time in the year 1 means never. }
                  LastError: { type: string, format: date-time, description: A time in the year 1 means never. }
                  LastErrorMessage: { type: string }

  /v1/rutter/quotas:
    get:
      operationId: listQuotas
      tags: [acl]
      summary: Read your own quotas
      x-permissions: None.
      x-traits: [consistency]
      responses:
        "200":
          description: The quotas of the request's token. A limit that is not set is `null`.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Quota" } } } }

  /v1/rutter/audit:
    get:
      operationId: listWrites
      tags: [acl]
      summary: List who wrote what
      x-permissions: "`acl:write`."
      x-traits: [dc, consistency]
      parameters:
        - { name: accessor, in: query, schema: { type: string }, description: Selects the writes of this token. }
        - name: request
          in: query
          schema: { type: string }
          description: Selects the writes of this `X-Rutter-Request-Id`.
        - name: limit
          in: query
          schema: { type: integer, minimum: 0 }
          description: The most writes to return. The default is 100.
      responses:
        "200":
          description: The writes in the history, the newest first.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/AuditEntry" } } } }

components:
  schemas:
    Grants:
      description: What gives permissions to a token or a role.
      type: object
      properties:
        Policies: { type: array, items: { $ref: "#/components/schemas/Link" } }
        ServiceIdentities:
          description: Each lets the holder register this service and discover others.
          type: array
          items:
            type: object
            required: [ServiceName]
            properties:
              ServiceName: { type: string, minLength: 1 }
              Datacenters: { type: array, items: { type: string } }
        NodeIdentities:
          description: Each lets the holder act as the agent of this node.
          type: array
          items:
            type: object
            required: [NodeName, Datacenter]
            properties:
              NodeName: { type: string, minLength: 1 }
              Datacenter: { type: string, minLength: 1 }
        TemplatedPolicies:
          type: array
          items:
            type: object
            required: [TemplateName]
            properties:
              TemplateName: { type: string, minLength: 1 }
              TemplateID: { type: string, readOnly: true, description: Set by the server. }
              TemplateVariables: { $ref: "#/components/schemas/TemplateVariables" }
              Datacenters: { type: array, items: { type: string } }

    Link:
      description: Refers to a policy or a role. In a request, one of the two fields is enough.
      type: object
      properties:
        ID: { type: string, format: uuid }
        Name: { type: string }

    Token:
      description: A credential. After its creation, only its description and its permissions can change.
      type: object
      allOf: [{ $ref: "#/components/schemas/Grants" }]
      properties:
        AccessorID: { type: string, format: uuid, description: The public ID. The default is random. }
        SecretID: { type: string, description: The secret that requests carry. The default is a random UUID. }
        Description: { type: string }
        Roles: { type: array, items: { $ref: "#/components/schemas/Link" } }
        Local: { type: boolean, description: Whether it is valid only in this datacenter. }
        ExpirationTTL:
          $ref: "#/components/schemas/Duration"
          description: "In a request: how long the token is valid, at least one second."
        ExpirationTime:
          type: string
          format: date-time
          description: When the token expires. Give either this or `ExpirationTTL`.
        AuthMethod: { type: string, readOnly: true, description: The auth method that issued it. }
        CreateTime: { type: string, readOnly: true, description: Set by the server. }
        Hash: { type: string, readOnly: true, description: Set by the server. }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    Policy:
      description: A named set of rules.
      type: object
      required: [Name]
      properties:
        ID: { type: string, readOnly: true, description: Set by the server. }
        Name: { type: string, minLength: 1 }
        Description: { type: string }
        Rules: { type: string, description: The rules in HCL or JSON. A list of policies leaves them out. }
        Datacenters:
          type: [array, "null"]
          items: { type: string }
          description: The datacenters in which it applies. The default is all.
        Hash: { type: string, readOnly: true, description: Set by the server. }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    Role:
      description: A named set of policies and identities.
      type: object
      allOf: [{ $ref: "#/components/schemas/Grants" }]
      required: [Name]
      properties:
        ID: { type: string, readOnly: true, description: Set by the server. }
        Name: { type: string, minLength: 1, description: "Letters, digits, `-` and `_`." }
        Description: { type: string }
        Hash: { type: string, readOnly: true, description: Set by the server. }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    AuthMethod:
      description: Says whose JWTs are accepted for a login.
      type: object
      required: [Name, Type]
      properties:
        Name: { type: string, minLength: 1 }
        Type: { type: string, minLength: 1, description: "`jwt`. A method of the type `kubernetes` is only stored." }
        DisplayName: { type: string }
        Description: { type: string }
        MaxTokenTTL: { $ref: "#/components/schemas/Duration", description: How long its tokens are valid. }
        TokenLocality: { type: string, description: "`local` or `global`." }
        Config:
          description: Give one source of keys. A list of auth methods leaves this field out.
          type: [object, "null"]
          additionalProperties: true
          properties:
            JWTValidationPubKeys: { type: array, items: { type: string }, description: Public keys in PEM. }
            JWKSURL: { type: string, description: The URL of a key set. }
            OIDCDiscoveryURL: { type: string, description: The URL of an issuer that publishes its keys. }
            JWKSCACert: { type: string, description: "The certificates to trust for that URL, in PEM." }
            OIDCDiscoveryCACert: { type: string, description: "The certificates to trust for that URL, in PEM." }
            JWTSupportedAlgs: { type: array, items: { type: string }, description: The accepted signature algorithms. }
            BoundIssuer: { type: string, description: The issuer that a JWT must name. }
            BoundAudiences:
              type: array
              items: { type: string }
              description: A JWT must name one of these audiences.
            ClaimMappings:
              type: object
              additionalProperties: { type: string }
              description: Makes claims available to binding rules as `value.NAME`.
            ListClaimMappings:
              type: object
              additionalProperties: { type: string }
              description: Makes claims available to binding rules as `list.NAME`.
            ExpirationLeeway: { anyOf: [{ $ref: "#/components/schemas/Duration" }, { type: integer }] }
            NotBeforeLeeway: { anyOf: [{ $ref: "#/components/schemas/Duration" }, { type: integer }] }
            ClockSkewLeeway: { anyOf: [{ $ref: "#/components/schemas/Duration" }, { type: integer }] }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    BindingRule:
      description: Says which permissions a login gets.
      type: object
      required: [AuthMethod, BindType, BindName]
      properties:
        ID: { type: string, readOnly: true, description: Set by the server. }
        Description: { type: string }
        AuthMethod: { type: string, minLength: 1 }
        Selector:
          type: string
          description: A filter expression over the mapped claims. An empty selector matches every login.
        BindType: { type: string, enum: [service, node, role, policy, templated-policy] }
        BindName:
          type: string
          minLength: 1
          description: The name of what the token gets. It can contain `${value.NAME}`.
        BindVars: { $ref: "#/components/schemas/TemplateVariables" }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    PolicyTemplate:
      description: A built-in template for policies.
      type: object
      required: [TemplateName, Description, Schema, Template]
      properties:
        TemplateName: { type: string }
        Description: { type: string }
        Schema: { type: string, description: "The JSON schema of its variables, or empty." }
        Template: { type: string, description: Its rules. }

    TemplateVariables:
      description: The variables of a template for policies.
      type: object
      properties:
        name: { type: string, description: The name of the service or the node. }

    Permission:
      description: A permission to test.
      type: object
      required: [Resource, Access]
      properties:
        Resource: { type: string, description: "For example `service`, `key` or `operator`." }
        Segment: { type: string, description: "The name of the service, the key or the like." }
        Access: { type: string, description: "`read` or `write`; for keys also `list` or `write-prefix`." }
