#!/usr/bin/env bash
# Installs llama.cpp and a small chat model in a directory, for make test-model.
# To test another model, put it there as model.gguf.
set -euo pipefail

dir=${1:?usage: setup-model.sh DIRECTORY}
if [ ! -x "$dir/llama/bin/llama-server" ]; then
	echo "setup: installing llama.cpp in $dir"
	/opt/skerry-tools/micromamba/bin/micromamba create --quiet --yes --prefix "$(realpath -m "$dir/llama")" --channel conda-forge 'llama.cpp=*=cpu*'
fi
if [ ! -e "$dir/model.gguf" ]; then
	echo "setup: downloading SmolLM2-135M-Instruct to $dir"
	/usr/bin/python3 -m pip install --quiet --no-input --disable-pip-version-check --root-user-action ignore --no-compile --upgrade \
		--target "$dir/python" gguf==0.19.0 huggingface_hub==2.8.0 safetensors==0.8.0
	PYTHONPATH=$dir/python /usr/bin/python3 "$(dirname "$0")/smallmodel.py" "$dir/model.part"
	mv "$dir/model.part" "$dir/model.gguf"
fi
