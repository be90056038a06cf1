System.get_env("SPEX_URL") || raise "the tests need a cluster: run `spex dev --fail-on-deviation=false -- mix test`"
ExUnit.start(capture_log: true, assert_receive_timeout: 30_000, timeout: 120_000)
