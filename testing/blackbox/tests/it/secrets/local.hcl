# The parts that fail because of a program, a file, a stored value, a token or a proxy.
sink "template" "check" { contents = "{{ key `printed` }}" destination = "a" check = "cat {{.}}; false PLANTED_check" }
sink "template" "reload" { contents = "b" destination = "b" reload = "sh print.sh PLANTED_reload" }
sink "template" "slow" { contents = "c" destination = "c" reload = "KEY=PLANTED_slow sleep 60" command_timeout = "1s" }
sink "template" "go" { contents = "{{ key `stored` | toLower | parseInt }}" destination = "d" }
sink "template" "jinja" { contents = "{% include key('stored') %}" destination = "e" }
sink "template" "variable" { contents = "{{ env `HTTPS_PROXY` | parseBool }}" destination = "f" }
sink "template" "file" { contents = "{{ file `password` | parseFloat }}" destination = "g" }
sink "haproxy" "edge" { groups = ["g"] config = "/etc/haproxy/haproxy.cfg" run_dir = "/run/haproxy" program = "/bin/false" token = "PLANTED_haproxy" }
sink "vip" "all" { datapath = "user" token = "PLANTED_vip" }

source "file" "token" { path = "service.json" token = "PLANTED_source_token" }
source "kubernetes" "plugin" { kubeconfig = "kubeconfig" context = "plugin" }
source "kubernetes" "provider" { kubeconfig = "kubeconfig" context = "provider" }
source "kubernetes" "proxy" { kubeconfig = "kubeconfig" context = "proxy" }
source "kubernetes" "unknown-proxy" { kubeconfig = "kubeconfig" context = "unknown-proxy" }
source "ecs" "proxy" { region = "r" clusters = ["c"] endpoint = "https://127.0.0.2:9" anonymous = true }

watches { type = "key" key = "watched-exit" args = ["sh", "print.sh", "PLANTED_watch_argument"] }
watches { type = "key" key = "watched-missing" args = ["notify --key PLANTED_watch_line"] }
watches { type = "key" key = "watched-shell" handler = "false PLANTED_watch_shell" }
watches { type = "key" key = "watched-token" token = "PLANTED_watch_token" args = ["true"] }
