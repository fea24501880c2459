# In the image, clients can connect on every interface also if `serve` has flags. HOLDFAST_CONTAINER=false keeps loopback.
# Output:
# 0.0.0.0:4222
# 127.0.0.1:4222
export HOLDFAST_CLIENT_TOKEN="$(holdfast secret new)"
for container in true false; do
  HOLDFAST_CONTAINER=$container holdfast serve --check-config --data-dir data | grep -o '[0-9.]*:4222' | sort -u
done
