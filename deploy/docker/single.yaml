# The settings of the image's default command: one node without TLS or tokens.
# None of them applies if you set SPEX_NAME, SPEX_JOIN, SPEX_EXPECT or SPEX_CONFIG.
name: n1
data_dir: /data
expect: 1
replicas: 1
listen: 0.0.0.0:7300
http_listen: 0.0.0.0:7380
metrics_listen: 0.0.0.0:7390
