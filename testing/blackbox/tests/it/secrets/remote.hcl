# The parts that talk to a server. There is one copy for each way in which that server fails.
source "marathon" "$NAME" { urls = ["http://$ADDRESS"] user = "u" password_file = "password" }
source "marathon" "dcos-$NAME" { urls = ["http://$ADDRESS"] dcos_credentials_file = "dcos-$NAME.json" }
source "mesos" "$NAME" { masters = ["http://$ADDRESS"] user = "u" password_file = "password" }
source "mesos" "zk-$NAME" { zk = "zk://u:PLANTED_zookeeper@$ADDRESS/mesos" }
source "docker" "$NAME" { host = "tcp://u:PLANTED_docker_host@$ADDRESS" }
source "kubernetes" "$NAME" { url = "http://u:PLANTED_kubernetes_url@$ADDRESS" token_file = "password" }

source "ecs" "$NAME" {
  region                 = "r"
  clusters               = ["c"]
  endpoint               = "http://$ADDRESS"
  ec2_endpoint           = "http://$ADDRESS"
  access_key_id          = "A"
  secret_access_key_file = "password"
  session_token_file     = "password"
  events_secret_file     = "password"
}

sink "kubernetes" "to-$NAME" { url = "http://$ADDRESS" token_file = "password" namespace = "$NAME" services = ["web"] }

sink "webhook" "$NAME" {
  url           = "http://:PLANTED_webhook_password@$ADDRESS/PLANTED_webhook_path?key=PLANTED_webhook_query"
  authorization = "Bearer PLANTED_webhook_header"
  services      = ["absent"]
  delay         = "0s"
}

watches {
  type         = "key"
  key          = "watched-$NAME"
  token        = "PLANTED_management"
  handler_type = "http"
  http_handler_config {
    path = "http://u:PLANTED_watch_password@$ADDRESS/PLANTED_watch_path?key=PLANTED_watch_query"
    header { x-api-key = ["PLANTED_watch_header"] }
  }
}
