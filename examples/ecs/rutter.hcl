cloud_map {}

source "ecs" "tutorial" {
  region   = "us-east-1"
  interval = "1s"

  # The tutorial creates its services after rutter has started.
  services_interval = "1s"
}
