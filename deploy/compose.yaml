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
    # An archive recognizes its server by host name and data path. If you use one, set a name that is unique to this server.
    # hostname: ombak-1
    environment:
      # Anyone who can reach the ports may read and write. To require logins, set OMBAK_SECURITY_FILE instead.
      OMBAK_ALLOW_ANONYMOUS: "true"
      OMBAK_GRPC_ADVERTISED: 127.0.0.1:5678
      # To archive all writes, and to restore them automatically if the volume is lost, uncomment these settings.
      # OMBAK_ARCHIVE_URL: s3://my-bucket/ombak
      # OMBAK_ARCHIVE_RESTORE_IF_EMPTY: "true"
      # AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID}
      # AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY}
      # AWS_REGION: ${AWS_REGION}
    healthcheck:
      test: [CMD, ombak, ringready]
      # This must exceed the duration of a restore. The first successful check ends the period.
      start_period: 6h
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
