tags:
  - name: protection
    x-displayName: Protecting the cluster
    description: >-
      These endpoints manage the gossip keys, the certificate authority, and what servers allow client agents to do.

paths:
  /v1/rutter/secure:
    get:
      operationId: readSecuring
      tags: [protection]
      summary: Read how far the cluster is protected
      x-permissions: "`operator:read`."
      responses:
        "200":
          description: The progress of `rutter operator secure`.
          content: { application/json: { schema: { $ref: "#/components/schemas/SecuringProgress" } } }

  /v1/rutter/secure/step/{step}:
    put:
      operationId: takeSecuringStep
      tags: [protection]
      summary: Take the next step of protection
      description: This is refused while other datacenters are joined, because it would cut them off.
      x-permissions: "`acl:write` and `operator:write`."
      parameters:
        - name: step
          in: path
          required: true
          schema: { type: string }
          description: The step that `Next` names. Any other step gives the status 500.
      responses:
        "200":
          description: All members have taken the step.

  /v1/rutter/secure/files/{role}:
    post:
      operationId: prepareNode
      tags: [protection]
      summary: Get the files for a new node
      description: The status is 500 until `rutter operator secure` has protected the cluster.
      x-permissions: "`acl:write` and `operator:write`."
      parameters:
        - name: role
          in: path
          required: true
          schema: { type: string, enum: [agent, server] }
          description: What the new node will be.
      responses:
        "200":
          description: The content of each file by its path. The files contain secrets.
          content: { application/json: { schema: { $ref: "#/components/schemas/NodeFiles" } } }

  /v1/rutter/invitations:
    get:
      operationId: listInvitations
      tags: [protection]
      summary: List the invitations
      x-permissions: "`acl:read`."
      responses:
        "200":
          description: The invitations without their secrets, the oldest first.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Invitation" } }

    post:
      operationId: createInvitation
      tags: [protection]
      summary: Invite machines to a secured cluster
      x-permissions: "`acl:write` and `operator:write`."
      x-traits: [body]
      requestBody:
        description: With an empty object, the invitation admits one client agent within an hour.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/InvitationRequest" } } }
      responses:
        "200":
          description: The invitation with its secret.
          content: { application/json: { schema: { $ref: "#/components/schemas/CreatedInvitation" } } }

  /v1/rutter/invitations/{id}:
    delete:
      operationId: revokeInvitation
      tags: [protection]
      summary: Revoke an invitation
      x-permissions: "`acl:write`."
      parameters:
        - { name: id, in: path, required: true, schema: { type: string }, description: The ID of the invitation. }
      responses:
        "200":
          description: No further machine can redeem it. Machines that have already joined keep their access.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: No invitation has this ID.
          content: { text/plain: {} }

  /v1/rutter/nodes:
    get:
      operationId: listMachines
      tags: [protection]
      summary: List the machines and laptops with their roles and grants
      x-permissions: "`acl:read`."
      parameters:
        - { name: all, in: query, schema: { type: boolean }, description: Also list the machines whose access has ended. }
      responses:
        "200":
          description: The machines, by name.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Machine" } }

  /v1/rutter/nodes/{name}:
    delete:
      operationId: removeMachine
      tags: [protection]
      summary: End all access of a machine
      x-permissions: "`acl:write`; for a server also `operator:write`."
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The machine's name in the list. }
        - { name: force, in: query, schema: { type: boolean }, description: Remove a node although it is alive. }
      responses:
        "200":
          description: The machine's tokens are deleted, and a node is shut out until a later invitation takes its name.
          content: { application/json: { schema: { $ref: "#/components/schemas/MachineChange" } } }
        "404":
          description: No machine has this name.
          content: { text/plain: {} }

  /v1/rutter/grants/{name}:
    put:
      operationId: grantRights
      tags: [protection]
      summary: Give a machine services and policies
      x-permissions: "`acl:write`."
      x-traits: [body]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The machine's name in the list. }
      requestBody:
        description: What the machine gains.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/MachineRights" } } }
      responses:
        "200":
          description: The machine's tokens have these rights besides their earlier ones.
          content: { application/json: { schema: { $ref: "#/components/schemas/MachineChange" } } }
        "404":
          description: No machine has this name.
          content: { text/plain: {} }

    delete:
      operationId: revokeRights
      tags: [protection]
      summary: Take services and policies from a machine
      x-permissions: "`acl:write`."
      x-traits: [body]
      parameters:
        - { name: name, in: path, required: true, schema: { type: string }, description: The machine's name in the list. }
      requestBody:
        description: What the machine loses.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/MachineRights" } } }
      responses:
        "200":
          description: The rights are revoked, and the machine's instances that needed them are deregistered.
          content: { application/json: { schema: { $ref: "#/components/schemas/MachineChange" } } }
        "404":
          description: No machine has this name.
          content: { text/plain: {} }

  /v1/rutter/admission:
    put:
      operationId: refreshAdmission
      tags: [protection]
      summary: Ask for what a machine needs to keep itself current
      x-permissions: "Any token. A request without one is refused for lack of `acl:read`."
      x-traits: [body]
      requestBody:
        description: What the machine says about itself. The servers record the version of a laptop.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/AdmissionRequest" } } }
      responses:
        "200":
          description: The servers' addresses, and for a node's agent token the token of its services.
          content: { application/json: { schema: { $ref: "#/components/schemas/Admission" } } }

    delete:
      operationId: giveUpAdmission
      tags: [protection]
      summary: Delete the tokens of the machine that sends the request
      x-permissions: "The token of that machine's user or agent. A request without a token is refused for lack of `acl:read`."
      x-traits: [body]
      requestBody:
        description: A node names itself here.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/AdmissionRequest" } } }
      responses:
        "200":
          description: The machine has no access any more. A valid invitation admits it again.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: The token belongs to no such machine.
          content: { text/plain: {} }

  /v1/rutter/retire:
    post:
      operationId: retireNode
      tags: [protection]
      summary: Delete this node's tokens, leave the cluster, and stop
      x-permissions: "`agent:write` on this node."
      responses:
        "200":
          description: The node has left. The last server keeps its tokens, because its data is of no use without them.

  /v1/rutter/agents:
    get:
      operationId: readAgentRules
      tags: [protection]
      summary: Read the rules for client agents
      x-permissions: "`operator:read`."
      responses:
        "200":
          description: The rules, and the agents that the strictest rules would affect.
          content: { application/json: { schema: { $ref: "#/components/schemas/AgentRules" } } }

    put:
      operationId: setAgentRules
      tags: [protection]
      summary: Change the rules for client agents
      x-permissions: "`acl:write`."
      x-traits: [body]
      parameters:
        - name: dry-run
          in: query
          schema: { type: boolean }
          description: Only reports which agents would be affected.
        - name: force
          in: query
          schema: { type: boolean }
          description: Applies the change even if agents are affected.
      requestBody:
        description: A field that you leave out keeps its value.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/AgentRulesChange" } } }
      responses:
        "200":
          description: The rules that are now in effect.
          content: { application/json: { schema: { $ref: "#/components/schemas/AgentRules" } } }

  /v1/rutter/shut-out/{node}:
    put:
      operationId: shutOut
      tags: [protection]
      summary: Shut a client agent out
      x-permissions: "`acl:write`."
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
        - { name: force, in: query, schema: { type: boolean }, description: Also accepts a name that no node has. }
      responses:
        "200":
          description: The servers refuse the node from now on.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: No node has this name.
          content: { text/plain: {} }

    delete:
      operationId: admit
      tags: [protection]
      summary: Admit a node's name again
      x-permissions: "`acl:write`."
      parameters:
        - { name: node, in: path, required: true, schema: { type: string }, description: The name of the node. }
      responses:
        "200":
          description: The name is free. Its former certificates stay invalid.
          content: { application/json: { schema: { type: boolean } } }
        "404":
          description: The node is not shut out.
          content: { text/plain: {} }

  /v1/operator/keyring:
    get:
      operationId: listGossipKeys
      tags: [protection]
      summary: List the gossip keys
      x-permissions: "`keyring:read`."
      parameters:
        - name: local-only
          in: query
          schema: { type: boolean }
          description: Asks only the members of this datacenter.
      responses:
        "200":
          description: One entry for the servers of all datacenters, and one for each datacenter.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [WAN, Datacenter, Segment, Keys, PrimaryKeys, NumNodes]
                  properties:
                    WAN: { type: boolean }
                    Datacenter: { type: string }
                    Segment: { type: string }
                    Keys:
                      type: object
                      additionalProperties: { type: integer }
                      description: How many members have each key.
                    PrimaryKeys:
                      type: object
                      additionalProperties: { type: integer }
                      description: How many members encrypt with each key.
                    NumNodes: { type: integer }
                    Messages:
                      type: object
                      additionalProperties: { type: string }
                      description: The members whose keys are not known.

    post:
      operationId: installGossipKey
      tags: [protection]
      summary: Install a gossip key
      x-permissions: "`keyring:write`."
      x-traits: [body]
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/GossipKey" } } }
      responses:
        "200":
          description: The members accept the key.

    put:
      operationId: useGossipKey
      tags: [protection]
      summary: Encrypt with an installed gossip key
      x-permissions: "`keyring:write`."
      x-traits: [body]
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/GossipKey" } } }
      responses:
        "200":
          description: The key is the primary key.

    delete:
      operationId: removeGossipKey
      tags: [protection]
      summary: Remove a gossip key
      x-permissions: "`keyring:write`."
      x-traits: [body]
      requestBody:
        description: It must not be the primary key.
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/GossipKey" } } }
      responses:
        "200":
          description: The members no longer accept the key.

  /v1/connect/ca/roots:
    get:
      operationId: listRoots
      tags: [protection]
      summary: List the root certificates
      description: All endpoints for certificates return 500 while the certificate authority is not enabled.
      x-permissions: None.
      x-traits: [dc, consistency, blocking]
      parameters:
        - name: pem
          in: query
          schema: { type: boolean }
          description: Returns only the certificates, in PEM. This parameter needs a value.
      responses:
        "200":
          description: The roots.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Roots" } }
            application/pem-certificate-chain: {}

  /v1/agent/connect/ca/roots:
    get:
      operationId: listLocalRoots
      tags: [protection]
      summary: List the root certificates that the agent holds
      x-permissions: None.
      x-traits: [blocking]
      responses:
        "200":
          description: The roots, even without a leader.
          content: { application/json: { schema: { $ref: "#/components/schemas/Roots" } } }

  /v1/agent/connect/ca/leaf/{service}:
    get:
      operationId: getCertificate
      tags: [protection]
      summary: Get a certificate for a service
      description: A blocking query returns when the certificate is renewed.
      x-permissions: "`service:write`."
      x-traits: [blocking]
      parameters:
        - { name: service, in: path, required: true, schema: { type: string }, description: The name of the service. }
      responses:
        "200":
          description: The certificate with its private key.
          content:
            application/json:
              schema:
                type: object
                required:
                  [SerialNumber, CertPEM, PrivateKeyPEM, Service, ServiceURI, ValidAfter, ValidBefore, CreateIndex,
                  ModifyIndex]
                properties:
                  SerialNumber: { type: string }
                  CertPEM: { type: string }
                  PrivateKeyPEM: { type: string }
                  Service: { type: string }
                  ServiceURI: { type: string, description: The SPIFFE ID in the certificate. }
                  ValidAfter: { type: string, format: date-time }
                  ValidBefore: { type: string, format: date-time }
                  CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
                  ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

  /v1/connect/ca/configuration:
    get:
      operationId: readAuthority
      tags: [protection]
      summary: Read the settings of the certificate authority
      x-permissions: "`operator:write`."
      x-traits: [dc]
      parameters:
        - name: stale
          in: query
          schema: { type: boolean, enum: [true] }
          description: Responds without asking the leader.
      responses:
        "200":
          description: The settings.
          content: { application/json: { schema: { $ref: "#/components/schemas/Authority" } } }

    put:
      operationId: setAuthority
      tags: [protection]
      summary: Configure the certificate authority
      x-permissions: "`operator:write`."
      x-traits: [dc, body]
      parameters:
        - name: cas
          in: query
          schema: { type: integer, minimum: 0 }
          description: Writes only if the stored `ModifyIndex` has this value.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Authority" } } }
      responses:
        "200":
          description: The settings are stored.

components:
  schemas:
    GossipKey:
      description: A key that encrypts gossip.
      type: object
      required: [Key]
      properties:
        Key: { type: string, contentEncoding: base64, description: "16, 24 or 32 bytes in base64." }

    Roots:
      description: The certificates that clients should trust.
      type: object
      required: [ActiveRootID, TrustDomain, Roots]
      properties:
        ActiveRootID: { type: string }
        TrustDomain: { type: string }
        Roots:
          type: array
          items:
            type: object
            required:
              [ID, Name, SerialNumber, SigningKeyID, ExternalTrustDomain, NotBefore, NotAfter, RootCert,
              IntermediateCerts, Active, PrivateKeyType, PrivateKeyBits, CreateIndex, ModifyIndex]
            properties:
              ID: { type: string }
              Name: { type: string }
              SerialNumber: { type: integer, minimum: 0 }
              SigningKeyID: { type: string }
              ExternalTrustDomain: { type: string }
              NotBefore: { type: string, format: date-time }
              NotAfter: { type: string, format: date-time }
              RootCert: { type: string, description: In PEM. }
              IntermediateCerts:
                type: [array, "null"]
                items: { type: string }
                description: The root as its predecessor has signed it.
              Active: { type: boolean, description: Whether it signs new certificates. }
              PrivateKeyType: { type: string, enum: [ec, rsa] }
              PrivateKeyBits: { type: integer }
              CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
              ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }

    Authority:
      description: The settings of the certificate authority.
      type: object
      properties:
        Provider: { type: string, enum: [consul] }
        Config:
          type: [object, "null"]
          additionalProperties: true
          properties:
            LeafCertTTL:
              anyOf: [{ $ref: "#/components/schemas/Duration" }, { type: number }]
              description: How long the certificate of a service is valid.
            RootCertTTL:
              anyOf: [{ $ref: "#/components/schemas/Duration" }, { type: number }]
              description: How long a new root is valid.
            PrivateKeyType: { type: string, description: "`ec` or `rsa`." }
            PrivateKeyBits: { anyOf: [{ type: integer }, { type: string }] }
            PrivateKey: { type: string, description: "Your own, in PEM. It is never returned here." }
            RootCert: { type: string, description: "Your own, in PEM. It is never returned here." }
            Rotate: { type: boolean, description: Replaces the root with a new one. }
        ForceWithoutCrossSigning:
          type: boolean
          description: Changes the root even if the old root cannot sign the new one.
        State: { type: "null" }
        CreateIndex: { type: integer, minimum: 0, description: The index of its creation. }
        ModifyIndex: { type: integer, minimum: 0, description: The index of its last change. }
