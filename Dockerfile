# `docker build .` needs only a clone. `make image` builds the last stage alone, with the program of `make dist`.
ARG RUST=rust:1-bookworm
FROM $RUST AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release --package rutter && packaging/image/root target/release/rutter

FROM scratch
# `source "docker"` and Registrator skip the agent's own container.
LABEL SERVICE_IGNORE=true
EXPOSE 53 53/udp 8300 8301 8301/udp 8302 8302/udp 8500 8501
# `docker exec` bypasses the entry point, and must find the node and the credentials of `init` or `join` in the volume.
ENV RUTTER_IN_IMAGE=1 XDG_CONFIG_HOME=/consul/data/user
ENTRYPOINT ["/bin/consul", "entrypoint"]
CMD ["agent", "-dev"]
COPY --from=build /source/target/image/ /
