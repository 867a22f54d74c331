source "marathon" "main" { urls = ["http://127.0.0.1:8080"] }
sink "haproxy" "edge" {
  groups          = ["external"]
  bind_http_https = false # No app has a host name, so the ports 80 and 443 stay closed.
  maxconn         = 1000  # The default needs more open files than a shell usually may have.
}
