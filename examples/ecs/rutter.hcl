cloud_map {
  # The default is 30 seconds, as in Route 53.
  health_check_interval_ms = 1000
}

source "ecs" "tutorial" {
  region   = "us-east-1"
  interval = "1s"

  # The example creates its services after rutter has started.
  services_interval = "1s"
}
