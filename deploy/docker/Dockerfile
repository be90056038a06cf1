# The image has one static program, its licences and the certificates of public authorities, and no shell.
#
#   docker build -f deploy/docker/Dockerfile -t spex .
#
# In a clone, this command compiles the program. In an unpacked archive for Linux, it copies the archive's program.
# The user of the image may write to /tmp and /data. The default command runs one node with its data in /data: mount a volume there.
FROM docker.io/library/golang:1.27 AS build
WORKDIR /src
# An archive has no go.mod, and COPY needs one file that exists.
COPY LICENSE go.* ./
RUN if [ -f go.mod ]; then go mod download; fi
COPY . .
# Only .ci/image sets GOARCH.
ARG GOARCH
RUN bash deploy/docker/rootfs /rootfs

FROM scratch
LABEL org.opencontainers.image.title="Spex" \
      org.opencontainers.image.version="0.9.0" \
      org.opencontainers.image.licenses="MIT"
# A copy between stages keeps owners and modes.
COPY --from=build /rootfs/ /
USER 65532:65532
EXPOSE 7300 7380 7390 7400 7400/udp 7500
ENTRYPOINT ["/spex"]
CMD ["server", "--fallback-config", "/usr/share/spex/single.yaml"]
