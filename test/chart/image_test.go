//go:build e2e

package chart

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/test/chart/kubelet"
)

// registry has an image that Debian's buildah builds, without a Docker engine.
type registry struct {
	name string
	kubelet.Image
}

// buildah is the beginning of the scripts that build. Their image golang is this machine: the build sees its programs, its Go,
// and the modules that it has. The command docker knows what docs/kubernetes.md needs.
const buildah = `
buildah() { command buildah --root "$REGISTRY/images" --runroot "$REGISTRY/run" --storage-driver vfs "$@"; }
docker() {
	case $1 in
	build) buildah bud --isolation chroot --pull-never -v /usr:/usr:ro -v "$modules:$modules" -v "$cache:$cache" "${@:2}" ;;
	push) buildah inspect --type image "$2" >"$REGISTRY/pushed" && buildah mount "$(buildah from --pull-never "$2")" >"$REGISTRY/root" ;;
	esac
}
modules=$(go env GOMODCACHE) cache=$(go env GOCACHE) base=$REGISTRY/golang
mkdir -p "$base"/{etc/ssl/certs,usr,tmp}
cp /etc/ssl/certs/ca-certificates.crt "$base/etc/ssl/certs/"
for d in bin lib lib64; do [ ! -L /$d ] || ln -s usr/$d "$base/$d"; done
golang=$(buildah from scratch)
buildah copy -q "$golang" "$base" /
for v in GOPROXY GOSUMDB GOFLAGS GOMODCACHE GOCACHE; do buildah config --env "$v=$(go env $v)" "$golang"; done
buildah config --env "PATH=$(go env GOROOT)/bin:/usr/bin:/bin" "$golang"
buildah commit -q "$golang" docker.io/library/golang:1.26
`

// build runs the commands that build and push an image, and starts a command of the image as its user.
func build(t *testing.T, repository, dir, commands string) *registry {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", buildah+commands)
	cmd.Dir, cmd.Env = repository, append(os.Environ(), "REGISTRY="+dir)
	out, err := cmd.CombinedOutput()
	t.Logf("%s\n%s", commands, out)
	if err != nil {
		t.Fatal(err)
	}
	var image struct {
		FromImage string
		OCIv1     struct {
			Config struct {
				User            string
				Entrypoint, Cmd []string
			}
		}
	}
	data, err := os.ReadFile(filepath.Join(dir, "pushed"))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &image); err != nil {
		t.Fatal(err)
	}
	root, err := os.ReadFile(filepath.Join(dir, "root"))
	if err != nil {
		t.Fatal(err)
	}
	config := image.OCIv1.Config
	r := &registry{image.FromImage, kubelet.Image{Root: strings.TrimSpace(string(root)), Entrypoint: config.Entrypoint, Cmd: config.Cmd}}
	out, err = exec.Command("chroot", append([]string{"--userspec=" + config.User, r.Root}, append(config.Entrypoint, "version")...)...).CombinedOutput()
	t.Logf("the image as the user %s: %v\n%s", config.User, err, out)
	if err != nil || config.User == "" || strings.HasPrefix(config.User, "0") {
		t.Fatalf("the image does not run as a user of its own: %q, %v", config.User, err)
	}
	for _, dir := range []string{"/tmp", "/data"} {
		out, err := exec.Command("chroot", "--userspec="+config.User, r.Root, config.Entrypoint[0], "cert", "gossip", "--out", dir+"/keys").CombinedOutput()
		if err == nil {
			err = os.Remove(filepath.Join(r.Root, dir, "keys"))
		}
		if err != nil {
			t.Fatalf("the user of the image cannot write to %s: %v\n%s", dir, err, out)
		}
	}
	return r
}

// image returns the image of that name.
func (r *registry) image(name string) (kubelet.Image, error) {
	if name != r.name {
		return kubelet.Image{}, fmt.Errorf("there is no image %s, only %s", name, r.name)
	}
	return r.Image, nil
}
