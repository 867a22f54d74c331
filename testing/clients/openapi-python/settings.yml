# Snapshots are bytes.
content_type_overrides: { application/x-gzip: application/octet-stream }
# By default the generator formats its output, which no test reads.
post_hooks: []
