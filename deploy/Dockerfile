# Builds the image from source: docker build -f deploy/Dockerfile -t ombak .
FROM docker.io/library/rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends jq && rustup component add llvm-tools
WORKDIR /src
COPY . .
RUN deploy/release.sh root

# deploy/image/config.json has the same settings, for the image of a release.
FROM scratch
COPY --from=build /src/target/stage/root/ /
COPY --from=build --chown=65532:65532 /src/target/stage/volume/ /var/lib/ombak/
USER 65532:65532
ENV PATH=/usr/bin OMBAK_CONFIG=/etc/ombak/ombak.toml OMBAK_DATA_DIR=/var/lib/ombak/data
WORKDIR /var/lib/ombak
VOLUME /var/lib/ombak
EXPOSE 5678 8087 8098
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s CMD ["ombak", "ringready"]
ENTRYPOINT ["ombak"]
CMD ["serve"]
