server           = true
bootstrap_expect = 3
retry_join       = ["10.0.77.22", "10.0.77.16", "10.0.77.17"]
retry_interval   = "1s"
bind_addr        = "0.0.0.0"

# resolv.conf cannot name another port.
ports { dns = 53 }
