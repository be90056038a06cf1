name: Set up
description: Installs Go, Node.js and micromamba, and restores the caches of a job.
inputs:
  cache:
    description: Name of the cache. Jobs that build different variants need different names.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      id: go
      with:
        go-version: 1.27.x
        cache: false
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/go-build
          ~/.cache/spex-ci
          ~/.cache/staticcheck
          ~/.npm
          ~/go/pkg/mod
        key: ${{ inputs.cache }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum', '.ci/compatible') }}
        restore-keys: ${{ inputs.cache }}-${{ steps.go.outputs.go-version }}-
    - name: Allow user namespaces, for the chaos tests and the sandbox of Chromium
      shell: bash
      run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
