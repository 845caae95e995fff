# One server with a volume: docker compose -f deploy/compose.yaml up --wait
name: ombak
services:
  ombak:
    image: ombak
    build: { context: .., dockerfile: deploy/Dockerfile }
    # No registry has this image.
    pull_policy: never
    # Without TLS and users, only this machine should connect.
    ports:
      - 127.0.0.1:8087:8087 # Protocol Buffers
      - 127.0.0.1:8098:8098 # HTTP, health and metrics
      - 127.0.0.1:5678:5678 # gRPC
    environment:
      OMBAK_GRPC_ADVERTISED: 127.0.0.1:5678
    volumes:
      - data:/var/lib/ombak
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    # Longer than drain_timeout_ms.
    stop_grace_period: 30s
volumes:
  data:
