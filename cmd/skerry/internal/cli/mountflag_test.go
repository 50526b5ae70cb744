package cli

import (
	"path"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func FuzzMountFlag(f *testing.F) {
	known := map[string]string{
		"type=image,source=host:5000/a:1,target=/a":    "(image host:5000/a:1):/a:ro",
		"src=a,dst=/a,type=image,ro,image-subpath=b/c": "(image a)/b/c:/a:ro",
		"type=image,src=a,dst=a":                       "",
		"type=image,dst=/a":                            "",
		"type=image,src=a,dst=/a,readonly=false":       "",
		"image:/a":                                     "image:/a",
	}
	for text := range known {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		flag := mountFlag{&skerryv1.InstanceSpec{}}
		err := flag.Set(text)
		if want, ok := known[text]; ok && flag.String() != want || err == nil && !path.IsAbs(flag.spec.Mounts[0].Path) {
			t.Errorf("%q gave %q, %v", text, flag, err)
		}
	})
}
