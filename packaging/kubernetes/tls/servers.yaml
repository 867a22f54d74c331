apiVersion: apps/v1
kind: StatefulSet
metadata: { name: rutter-server }
spec:
  template:
    spec:
      containers:
        - name: rutter
          # The entry point reads CONSUL_LOCAL_CONFIG, so no secret is in a ConfigMap or on a command line.
          command: [/bin/rutter, entrypoint]
          env:
            - { name: GOSSIP_KEY, valueFrom: { secretKeyRef: { name: rutter-secrets, key: gossip-key } } }
            - { name: MANAGEMENT_TOKEN, valueFrom: { secretKeyRef: { name: rutter-secrets, key: management-token } } }
            - { name: DNS_TOKEN, valueFrom: { secretKeyRef: { name: rutter-secrets, key: dns-token } } }
            - name: CONSUL_LOCAL_CONFIG
              value: |
                {
                  "encrypt": "$(GOSSIP_KEY)",
                  "ports": { "http": -1, "https": 8500, "dns": 8600 },
                  "tls": {
                    "defaults": {
                      "ca_file": "/etc/rutter-tls/ca.crt",
                      "cert_file": "/etc/rutter-tls/tls.crt",
                      "key_file": "/etc/rutter-tls/tls.key"
                    },
                    "internal_rpc": { "verify_incoming": true, "verify_outgoing": true, "verify_server_hostname": true }
                  },
                  "auto_encrypt": { "allow_tls": true },
                  "acl": {
                    "enabled": true,
                    "default_policy": "deny",
                    "tokens": { "initial_management": "$(MANAGEMENT_TOKEN)", "dns": "$(DNS_TOKEN)" },
                    "initial_token": {
                      "dns": {
                        "secret": "$(DNS_TOKEN)",
                        "rules": "service_prefix \"\" { policy = \"read\" } node_prefix \"\" { policy = \"read\" }"
                      }
                    }
                  }
                }
            # These are for commands that run through `kubectl exec`.
            - { name: CONSUL_HTTP_ADDR, value: "https://localhost:8500" }
            - { name: CONSUL_CACERT, value: /etc/rutter-tls/ca.crt }
            - { name: CONSUL_HTTP_TOKEN, value: $(MANAGEMENT_TOKEN) }
          startupProbe: { httpGet: { scheme: HTTPS } }
          livenessProbe: { httpGet: { scheme: HTTPS } }
          readinessProbe: { httpGet: { scheme: HTTPS } }
          volumeMounts:
            - { name: tls, mountPath: /etc/rutter-tls, readOnly: true }
      volumes:
        - name: tls
          secret:
            secretName: rutter-secrets
            defaultMode: 0440
            items: [{ key: ca.crt, path: ca.crt }, { key: tls.crt, path: tls.crt }, { key: tls.key, path: tls.key }]
