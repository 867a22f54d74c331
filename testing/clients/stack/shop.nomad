job "shop" {
  group "shop" {
    # Replaces Nomad's own constraint, which needs Consul 1.8.
    constraint {
      attribute = "${attr.consul.version}"
      operator  = "is_set"
    }
    network {
      port "http" {}
    }
    service {
      name = "shop"
      port = "http"
      check {
        type     = "http"
        path     = "/"
        interval = "1s"
        timeout  = "10s"
      }
    }
    task "shop" {
      driver = "raw_exec"
      consul {}
      config {
        command = "/usr/bin/python3"
        args    = ["-m", "http.server", "--directory=local", "${NOMAD_PORT_http}"]
      }
      template {
        data        = "{{ key `mode` }}"
        destination = "local/mode"
        change_mode = "noop"
      }
    }
  }
}
