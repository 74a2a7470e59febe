# The executable needs a C library and nothing else: no shell, no packages.
#   deno task build && docker build -f conf/docker/Dockerfile -t rmq:0.4.0 .
FROM gcr.io/distroless/base-debian12:nonroot
COPY --chown=root:root dist/rmq /usr/local/bin/rmq
COPY conf/ /etc/rmq/
# Log to standard error, which the container runtime collects.
ENV RMQ_LOG_DIR=none
# The store defaults to /home/nonroot/store. The volume covers the whole home directory, because Docker
# makes root the owner of a volume whose directory is not in the image.
VOLUME ["/home/nonroot"]
EXPOSE 1883 5672 8081 9876 10909 10911 10912 5557
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/rmq"]
CMD ["standalone", "--store", "/home/nonroot/store"]
