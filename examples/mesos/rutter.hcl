source "marathon" "main" { urls = ["http://127.0.0.1:8080"] }
source "mesos" "main" { masters = ["http://127.0.0.1:5050"] }
mesos_dns { domain = "mesos" }
sink "vip" "l4lb" { datapath = "kernel" }
