apiVersion: v1
kind: Config
clusters:
  - { name: direct, cluster: { server: "http://127.0.0.1:9" } }
  - { name: proxy, cluster: { server: "https://127.0.0.2:9", proxy-url: "http://u:PLANTED_kubernetes_proxy@127.0.0.1:9" } }
  - { name: unknown-proxy, cluster: { server: "https://127.0.0.2:9", proxy-url: "ftp://u:PLANTED_unknown_proxy@127.0.0.1:9" } }
contexts:
  - { name: plugin, context: { cluster: direct, user: plugin } }
  - { name: provider, context: { cluster: direct, user: provider } }
  - { name: proxy, context: { cluster: proxy, user: token } }
  - { name: unknown-proxy, context: { cluster: unknown-proxy, user: token } }
users:
  - { name: token, user: { token: PLANTED_kubernetes_token } }
  - name: plugin
    user:
      exec:
        apiVersion: client.authentication.k8s.io/v1
        command: sh
        args: [-c, "echo $KEY PLANTED_plugin_argument; exit 3"]
        env: [{ name: KEY, value: PLANTED_plugin_variable }]
  - name: provider
    user:
      auth-provider:
        name: gcp
        config: { cmd-path: sh, cmd-args: token.sh PLANTED_provider_argument, token-key: "{.a}", expiry-key: "{.b}" }
