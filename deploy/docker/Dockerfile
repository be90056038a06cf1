# The image has one static program and the certificates of public authorities, and no shell.
#
#   docker build -f deploy/docker/Dockerfile -t spex .
#
# Its user may write to /tmp and /data: mount a volume there, and give the server --data-dir /data.
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o /spex ./cmd/spex
RUN mkdir -p /rootfs/tmp /rootfs/data && chmod 1777 /rootfs/tmp && chown 65532:65532 /rootfs/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# A new volume gets the owner of the directory on which it is mounted. A copy between stages keeps owners and modes.
COPY --from=build /rootfs/ /
COPY --from=build /spex /spex
USER 65532:65532
EXPOSE 7300 7380 7390 7400 7400/udp 7500
ENTRYPOINT ["/spex"]
CMD ["server"]
