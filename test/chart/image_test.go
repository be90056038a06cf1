//go:build e2e

package chart

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/test/chart/kubelet"
	"github.com/spexio/spex/test/chart/space"
)

// registry has an image that Debian's buildah builds, without a Docker engine.
type registry struct {
	name string
	user string
	kubelet.Image
}

// buildah is the beginning of the scripts that build. Their image golang is this machine: the build sees its programs, its Go,
// and the modules that it has. The command docker knows what docs/kubernetes.md needs.
const buildah = `
buildah() {
	[ "$1" != bud ] || set -- bud --isolation chroot --pull-never -v /usr:/usr:ro -v "$modules:$modules" -v "$cache:$cache" "${@:2}"
	command buildah --root "$REGISTRY/images" --runroot "$REGISTRY/run" --storage-driver vfs "$@"
}
docker() {
	case $1 in
	build) buildah bud "${@:2}" ;;
	push) buildah inspect --type image "$2" >"$REGISTRY/pushed" && buildah mount "$(buildah from --pull-never "$2")" >"$REGISTRY/root" ;;
	esac
}
modules=$(go env GOMODCACHE) cache=$(go env GOCACHE) base=$REGISTRY/golang
export modules cache
export -f buildah
mkdir -p "$base"/{etc/ssl/certs,usr,tmp}
cp /etc/ssl/certs/ca-certificates.crt "$base/etc/ssl/certs/"
for d in bin lib lib64; do [ ! -L /$d ] || ln -s usr/$d "$base/$d"; done
golang=$(buildah from scratch)
buildah copy -q "$golang" "$base" /
for v in GOPROXY GOSUMDB GOFLAGS GOMODCACHE GOCACHE; do buildah config --env "$v=$(go env $v)" "$golang"; done
buildah config --env "PATH=$(go env GOROOT)/bin:/usr/bin:/bin" "$golang"
buildah commit -q "$golang" docker.io/library/golang:1.27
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
	r := &registry{image.FromImage, config.User, kubelet.Image{Root: strings.TrimSpace(string(root)), Entrypoint: config.Entrypoint, Cmd: config.Cmd}}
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

func skipUnlessImagesRun(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("NOT TESTED: only root may start an image")
	}
	if _, err := exec.LookPath("buildah"); err != nil {
		t.Skip("NOT TESTED: the command buildah is missing")
	}
}

// TestDistImage builds the image as the workflow does. For each architecture, it must have the program and the licences of the archive.
func TestDistImage(t *testing.T) {
	skipUnlessImagesRun(t)
	if os.Getenv("SPEX_DIST") == "" {
		t.Skip("SPEX_DIST does not name the files of a release: run .ci/full release")
	}
	r := build(t, "../..", t.TempDir(), `
.ci/image "$SPEX_DIST" "$REGISTRY/image.tar"
version=$(.ci/version)
cd "$REGISTRY"
buildah rmi --all --force # what follows sees only the file
for arch in amd64 arm64; do
	name=spex_${version}_linux_$arch
	tar -xzf "$SPEX_DIST/$name.tar.gz"
	buildah tag "$(buildah pull -q --arch $arch oci-archive:image.tar)" spex:$arch
	format='{{.OCIv1.Architecture}} v{{index .OCIv1.Config.Labels "org.opencontainers.image.version"}}'
	diff <(echo "$arch $version") <(echo "$(buildah inspect --type image --format "$format" spex:$arch)")
	root=$(buildah mount "$(buildah from --pull-never --arch $arch spex:$arch)")
	cmp "$name/spex" "$root/spex"
	diff -r "$name/licenses" "$root/licenses"
done
docker push spex:`+runtime.GOARCH)
	r.checkFiles(t)
	r.checkDefaultCommand(t)
}

func TestDistImageFromAClone(t *testing.T) {
	skipUnlessImagesRun(t)
	r := build(t, "../..", t.TempDir(), "docker build -f deploy/docker/Dockerfile -t spex .\ndocker push spex")
	r.checkFiles(t)
	r.checkDefaultCommand(t)
}

func (r *registry) checkFiles(t *testing.T) {
	for _, name := range []string{"LICENSE", "licenses/go/LICENSE", "licenses/github.com/hashicorp/raft/LICENSE", "etc/ssl/certs/ca-certificates.crt"} {
		if _, err := os.Stat(filepath.Join(r.Root, name)); err != nil {
			t.Errorf("the image lacks %s: %v", name, err)
		}
	}
}

// checkDefaultCommand starts the image without arguments or variables, in a network of its own.
func (r *registry) checkDefaultCommand(t *testing.T) {
	network, err := space.New()
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()
	spex := slices.Concat([]string{"chroot", "--userspec=" + r.user, r.Root}, r.Entrypoint)
	server := exec.Command(spex[0], slices.Concat(spex[1:], r.Cmd)...)
	server.Env = []string{}
	server.Stderr = t.Output()
	if err := network.Start(server); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	}()

	// A server that listens only on 127.0.0.1 does not answer at this address, nor at a published port.
	const host = "127.0.0.2"
	list := slices.Concat([]string{"env", "SPEX_ADDR=" + host + ":7300"}, spex, []string{"spec", "list"})
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		err := network.Run(list...)
		if err == nil {
			break
		}
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("the default command %q does not serve: %v", r.Cmd, err)
		}
	}
	web, err := network.Dial(t.Context(), "tcp", host+":7380")
	if err != nil {
		t.Fatalf("the default command does not serve HTTP: %v", err)
	}
	web.Close()
	stored, err := os.ReadDir(filepath.Join(r.Root, "data"))
	if len(stored) == 0 {
		t.Errorf("the default command has stored nothing in /data: %v", err)
	}
}
