# The server for openapi.py. Its test replaces DIRECTORY, and creates the files there.
encrypt = "AAAAAAAAAAAAAAAAAAAAAA=="

acl {
  enabled        = true
  default_policy = "deny"
}

connect {
  enabled = true
}

source "file" "static" {
  path = "DIRECTORY/services"
}

sink "template" "page" {
  source      = "DIRECTORY/page.j2"
  destination = "DIRECTORY/page"
}
