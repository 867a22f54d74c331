# `make image` builds the program, prepares target/image (packaging/image/root), and builds this file.
FROM scratch
# `source "docker"` and Registrator skip the agent's own container.
LABEL SERVICE_IGNORE=true
EXPOSE 53 53/udp 8300 8301 8301/udp 8302 8302/udp 8500
ENTRYPOINT ["/bin/consul", "entrypoint"]
CMD ["agent", "-dev"]
COPY target/image/ /
