package slurm

import "errors"

func lockDir(string) (unlock func(), err error) {
	return nil, errors.New("the provisioner does not run on Windows; run it on a login node")
}
