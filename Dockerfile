# The commands `loadgen` and `leasehold`:  docker build -t leasehold .

# The second image needs the C library of the first, or a newer one.
ARG BUILD_IMAGE=rust:1-bookworm
ARG BASE_IMAGE=debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked -p loadgen -p leasehold-cli

FROM ${BASE_IMAGE}
# The roots for rediss:// endpoints.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/target/release/loadgen /src/target/release/leasehold /usr/local/bin/
CMD ["loadgen", "--help"]
