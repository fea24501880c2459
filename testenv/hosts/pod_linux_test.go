package hosts

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A podObject has the fields of a Pod that the kubelet acts on.
type podObject struct {
	Metadata struct {
		Name, UID         string
		Labels            map[string]string
		DeletionTimestamp time.Time // the end of the grace period
	}
	Spec struct {
		RestartPolicy   string
		SecurityContext struct{ RunAsUser, RunAsGroup, FSGroup int }
		Volumes         []volume
		Containers      [1]struct {
			Image         string
			Command, Args []string
			Env           []struct {
				Name, Value string
				ValueFrom   struct {
					FieldRef     struct{ FieldPath string }
					SecretKeyRef *struct{ Name, Key string }
				}
			}
			VolumeMounts                  []struct{ Name, MountPath string }
			ReadinessProbe, LivenessProbe *probe
		}
	}
}

type volume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	Secret, ConfigMap     *struct {
		Name, SecretName string
		DefaultMode      os.FileMode
		Items            []struct{ Key, Path string }
	}
}

type probe struct {
	Exec    *struct{ Command []string }
	HTTPGet struct {
		Path string
		Port any
	}
	PeriodSeconds int
}

// A pod is a podObject and its container.
type pod struct {
	podObject
	*container

	command          []string
	files            map[string]map[string]string // the content of each Secret and ConfigMap volume
	nextProbe        time.Time
	ready, signalled bool
	reported         string // the last status that was sent
}

// prepare sets up the user, the variables and the volumes, and returns the command line.
func (p *pod) prepare(api *controlPlane, entrypoint []string) []string {
	spec, security := &p.Spec.Containers[0], p.Spec.SecurityContext
	p.user = fmt.Sprint(security.RunAsUser, ":", security.RunAsGroup)
	fields := map[string]string{"metadata.name": p.Metadata.Name, "metadata.namespace": namespace, "status.podIP": p.addr.String()}
	var references []string
	expand := func(text string) string { return strings.NewReplacer(references...).Replace(text) }
	for _, v := range spec.Env {
		value := cmp.Or(expand(v.Value), fields[v.ValueFrom.FieldRef.FieldPath])
		if ref := v.ValueFrom.SecretKeyRef; ref != nil {
			value = api.secret(ref.Name)[ref.Key]
		}
		p.env, references = append(p.env, v.Name+"="+value), append(references, "$("+v.Name+")", value)
	}
	dirs := make(map[string]string)
	for _, v := range p.Spec.Volumes {
		dir, mode := filepath.Join(p.dir, v.Name), os.FileMode(0o755)
		if v.PersistentVolumeClaim != nil {
			var claim struct{ Metadata struct{ UID string } }
			must(p.t, api.call(http.MethodPatch, "persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName+"/status",
				object{"status": object{"phase": "Bound"}}, &claim))
			dir, mode = filepath.Join(p.dir, "..", claim.Metadata.UID), 0o775|os.ModeSetgid
			must(p.t, os.MkdirAll(dir+"/lost+found", 0o700))
		}
		must(p.t, errors.Join(os.MkdirAll(dir, mode), os.Chown(dir, 0, security.FSGroup), os.Chmod(dir, mode)))
		dirs[v.Name] = dir
	}
	for _, m := range spec.VolumeMounts {
		p.mount(dirs[m.Name], m.MountPath)
	}
	p.refreshVolumes(api)
	if spec.Command != nil {
		entrypoint = spec.Command
	}
	command := slices.Concat(entrypoint, spec.Args)
	for i := range command {
		command[i] = expand(command[i])
	}
	return command
}

// refreshVolumes updates Secrets and ConfigMaps as a kubelet does, by replacing the link ..data.
func (p *pod) refreshVolumes(api *controlPlane) {
	for _, v := range p.Spec.Volumes {
		var content struct{ Data map[string]string }
		if v.Secret != nil {
			content.Data = api.secret(v.Secret.SecretName)
		} else if v.ConfigMap == nil || api.call(http.MethodGet, "configmaps/"+v.ConfigMap.Name, nil, &content) != nil {
			continue // an uninstall may delete the ConfigMap before the pod
		}
		source, files := cmp.Or(v.Secret, v.ConfigMap), content.Data
		if source.Items != nil {
			files = make(map[string]string)
			for _, item := range source.Items {
				files[item.Path] = content.Data[item.Key]
			}
		}
		if maps.Equal(files, p.files[v.Name]) {
			continue
		}
		dir, version := filepath.Join(p.dir, v.Name), fmt.Sprint("..", time.Now().UnixNano())
		must(p.t, os.Mkdir(filepath.Join(dir, version), 0o755))
		for name, text := range files {
			path := filepath.Join(dir, version, name)
			must(p.t, os.WriteFile(path, []byte(text), source.DefaultMode))
			must(p.t, os.Chown(path, 0, p.Spec.SecurityContext.FSGroup))
			if err := os.Symlink("..data/"+name, filepath.Join(dir, name)); !errors.Is(err, os.ErrExist) {
				must(p.t, err)
			}
		}
		must(p.t, errors.Join(os.Symlink(version, dir+"/..next"), os.Rename(dir+"/..next", dir+"/..data")))
		p.files[v.Name] = files
	}
}

func (p *pod) passes(check *probe) bool {
	if check.Exec != nil {
		return p.succeeds(check.Exec.Command...)
	}
	return httpStatus(fmt.Sprintf("http://%s:%v%s", p.addr, check.HTTPGet.Port, check.HTTPGet.Path)) == http.StatusOK
}

// httpStatus returns 0 if there is no reply.
func httpStatus(url string) int {
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}).Get(url)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

func (p *pod) matches(selector map[string]string) bool {
	for key, value := range selector {
		if p.Metadata.Labels[key] != value {
			return false
		}
	}
	return true
}
