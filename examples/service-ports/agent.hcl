retry_join = ["10.0.2.1"]

sink "vip" "proxy" {
  datapath      = "user"
  service_ports = true
  algorithm     = "p2c" # The default favours the faster instance, which would hide the balancing.
}
