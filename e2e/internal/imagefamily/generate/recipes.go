package main

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"log"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/e2e/internal/imagefamily"
)

// Directories of the images.
const (
	pythonPrefix = "opt/python"
	venv         = "opt/venv"
	sitePackages = venv + "/lib/python3.12/site-packages"
	checkout     = "testbed"
)

const (
	oldStack    = "numpy==1.26.4 scipy==1.12.0 pandas==2.1.4"
	middleStack = "numpy==1.26.4 scipy==1.13.1 pandas==2.2.3"
	newStack    = "numpy==2.1.3 scipy==1.14.1 pandas==2.2.3"
)

// environments are projects of SWE-bench, each with the packages beside its own dependencies.
var environments = [imagefamily.Environments]struct{ project, with string }{
	{"sympy==1.12", middleStack},
	{"django==4.2.16", middleStack + " pillow==10.4.0"},
	{"xarray==2024.9.0", newStack + " matplotlib==3.9.2"},
	{"sphinx==7.4.7", oldStack},
	{"seaborn==0.13.2", middleStack + " matplotlib==3.8.4 scikit-learn==1.5.2"},
	{"django==5.1.2", newStack + " pillow==10.4.0"},
	{"sympy==1.13.3", newStack + " matplotlib==3.9.2"},
	{"pytest==8.3.3", oldStack},
	{"pylint==3.3.1", newStack + " scikit-learn==1.5.2"},
	{"flask==3.0.3", oldStack + " matplotlib==3.8.4"},
}

var largeLayers = [][]string{{"nvidia-cublas-cu12==12.1.3.1", "nvidia-cusparse-cu12==12.1.0.106"}, {"torch==2.4.1"}}

// recipes put packages into layers, and layers into images.
type recipes struct {
	installed packages
	out       *layout
}

func (r recipes) all() error {
	base, err := r.base()
	if err != nil {
		return err
	}
	if _, err := r.pair(base, imagefamily.PairB, "tqdm==4.66.5"); err != nil {
		return err
	}
	first, err := r.pair(base, imagefamily.PairA, "")
	if err != nil {
		return err
	}
	for i := range environments {
		if err := r.tasks(base, i); err != nil {
			return err
		}
	}
	return r.large(first)
}

func (r recipes) base() (stack, error) {
	python, err := r.installed.python()
	if err != nil {
		return nil, err
	}
	debian, err := r.out.addArchive(debianRoot)
	if err != nil {
		return nil, err
	}
	files := tree{}
	if err := files.add(pythonPrefix, python); err != nil {
		return nil, err
	}
	return r.out.add(debian, files, checkedByTime)
}

// venv returns a virtual environment with these packages.
func (r recipes) venv(pins []string) (tree, error) {
	files := tree{
		venv + "/pyvenv.cfg":  text("home = /" + pythonPrefix + "/bin\ninclude-system-site-packages = false\n"),
		venv + "/bin/python":  {mode: fs.ModeSymlink | 0o777, text: "/" + pythonPrefix + "/bin/python"},
		venv + "/bin/python3": {mode: fs.ModeSymlink | 0o777, text: "python"},
	}
	for _, pin := range pins {
		dir, err := r.installed.wheel(pin)
		if err != nil {
			return nil, err
		}
		if err := files.add(sitePackages, dir); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// image adds a last layer and the manifest.
func (r recipes) image(tag string, below stack, files tree, code byteCode) (stack, error) {
	files[imagefamily.TagFile[1:]] = text(tag)
	layers, err := r.out.add(below, files, code)
	if err != nil {
		return nil, err
	}
	return layers, r.out.tag(tag, layers)
}

func (r recipes) pair(base stack, tag, extra string) (stack, error) {
	pins, err := r.installed.resolve(newStack + " pip==24.2 " + extra)
	if err != nil {
		return nil, err
	}
	files, err := r.venv(pins)
	if err != nil {
		return nil, err
	}
	return r.image(tag, base, files, checkedByHash)
}

func (r recipes) large(layers stack) error {
	for _, pins := range largeLayers {
		files, err := r.venv(pins)
		if err != nil {
			return err
		}
		layers, err = r.image(imagefamily.Large, layers, files, checkedByTime)
		if err != nil {
			return err
		}
	}
	return nil
}

func (r recipes) tasks(base stack, environment int) error {
	project := environments[environment].project
	log.Print("writing the tasks of ", project)
	pins, err := r.installed.resolve(project + " pip==24.2 pytest==8.3.3 " + environments[environment].with)
	if err != nil {
		return err
	}
	files, err := r.venv(slices.DeleteFunc(pins, func(pin string) bool { return pin == project }))
	if err != nil {
		return err
	}
	below, err := r.out.add(base, files, checkedByTime)
	if err != nil {
		return err
	}
	for task := range imagefamily.TasksEach {
		tag := imagefamily.Task(environment, task)
		files, err := r.editable(project)
		if err != nil {
			return err
		}
		change(files, tag)
		if _, err := r.image(tag, below, files, checkedByTime); err != nil {
			return err
		}
	}
	return nil
}

// editable returns a project's sources, with the files by which Python finds an editable install.
func (r recipes) editable(project string) (tree, error) {
	dir, err := r.installed.source(project)
	if err != nil {
		return nil, err
	}
	modules := "/" + checkout
	if _, err := os.Stat(filepath.Join(dir, "src")); err == nil {
		modules += "/src"
	}
	name := strings.Replace(project, "==", "-", 1)
	files := tree{
		path.Join(sitePackages, "__editable__."+name+".pth"): text(modules + "\n"),
		path.Join(sitePackages, name+".dist-info/METADATA"):  {mode: 0o644, source: filepath.Join(dir, "PKG-INFO")},
	}
	return files, files.add(checkout, dir)
}

// change appends a comment to five Python files, which depend on the tag.
func change(files tree, tag string) {
	names := slices.DeleteFunc(files.names(), func(name string) bool { return path.Ext(name) != ".py" || !files[name].mode.IsRegular() })
	first := int(crc32.ChecksumIEEE([]byte(tag)) >> 1)
	for i := range 5 {
		name := names[(first+i*len(names)/5)%len(names)]
		changed := files[name]
		changed.text = fmt.Sprintf("\n# Changed for %s.\n", tag)
		files[name] = changed
	}
}
