# Publishes a tag that passes the gate and the full run. "Releases" in CONTRIBUTING.md has the one-time set-up.
# The job build makes and checks everything, and may publish nothing. Each destination has a job, so that a failed one can be run again.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  PRERELEASE: ${{ contains(github.ref_name, '-') }}
jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/version "$GITHUB_REF_NAME"
  ci:
    needs: version
    uses: ./.github/workflows/ci.yml
  full:
    needs: version
    uses: ./.github/workflows/nightly.yml

  build:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Nothing that is published comes from a cache.
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/prepare release
      - name: Build and check the files
        run: |
          export IMAGE=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/spex
          make release
          SPEX_DIST=$PWD/dist .ci/full release
      - run: .ci/image dist image.tar
      - name: Start the image with its default command
        run: |
          skopeo copy oci-archive:image.tar "docker-archive:$RUNNER_TEMP/docker.tar:spex:candidate"
          docker load --input "$RUNNER_TEMP/docker.tar"
          docker run --detach --name spex --publish 127.0.0.1:7380:7380 spex:candidate
          trap 'docker logs spex; docker rm --force spex' EXIT
          curl --fail --retry 60 --retry-delay 1 --retry-all-errors --output /dev/null http://127.0.0.1:7380/
          timeout 60 sh -c 'until docker exec spex /spex spec list; do sleep 1; done'
      - name: Start Compose from the archive
        run: |
          name=spex_${GITHUB_REF_NAME}_linux_amd64
          tar -C "$RUNNER_TEMP" -xzf "dist/$name.tar.gz"
          cd "$RUNNER_TEMP/$name"
          docker build -f deploy/docker/Dockerfile . # the tests know the Dockerfile only with buildah
          trap 'docker compose logs' ERR
          for file in compose.yaml cluster.yaml; do
            export COMPOSE_FILE=deploy/compose/$file SPEX_IMAGE=spex:candidate
            docker compose up --no-build --wait --wait-timeout 300
            ./spex spec apply docs/examples/sale.yaml
            docker compose down --volumes
          done
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: |
            dist
            image.tar

  ghcr:
    needs: [ci, full, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Log in
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Push the image and the chart
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,} number=${GITHUB_REF_NAME#v}
          skopeo copy --all oci-archive:image.tar "docker://$registry/spex:$number"
          helm push "dist/spex-$number.tgz" "oci://$registry/charts"

  # npm and PyPI take each version only once, so they wait for the push that can be repeated.
  npm:
    needs: ghcr
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      - run: npm publish ./dist/spexio-client-*.tgz --access public --tag "$CHANNEL"
        env:
          CHANNEL: ${{ env.PRERELEASE == 'true' && 'next' || 'latest' }}
  pypi:
    needs: ghcr
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: mkdir wheel && cp dist/*.whl wheel
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: wheel

  github:
    needs: ghcr
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: >-
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "$GITHUB_REF_NAME" --prerelease="$PRERELEASE"
          --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
