paths:
  /v1/rutter/status:
    get:
      operationId: readClusterStatus
      tags: [diagnosis]
      summary: Read a summary of the datacenter
      description: This also works without a leader and without a token. `Unseen` lists what is missing, and why.
      x-permissions: "None. The whole summary needs `operator:read`, and `node:read` and `service:read` for all names. A machine's token also gets all findings, most of them without their details."
      responses:
        "200":
          description: The summary, even if the cluster is unhealthy.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ClusterStatus" }
