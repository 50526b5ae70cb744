"""Download SmolLM2-135M-Instruct and write it in llama.cpp's format to the given path.

llama.cpp's own converter is not in its conda package, and needs PyTorch.
"""
# mypy: disable-error-code="import-not-found"

import json
import sys
from pathlib import Path
from typing import Any

import gguf
import huggingface_hub
import numpy as np
import safetensors


def add_shape(out: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    """Describe the network."""
    out.add_block_count(config["num_hidden_layers"])
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_head_count(config["num_attention_heads"])
    out.add_head_count_kv(config["num_key_value_heads"])
    out.add_rope_freq_base(config["rope_theta"])
    out.add_layer_norm_rms_eps(config["rms_norm_eps"])


def add_tokenizer(out: gguf.GGUFWriter, source: Path) -> None:
    """Add the vocabulary, merges and chat template."""
    tokenizer = json.loads((source / "tokenizer.json").read_bytes())
    vocabulary = tokenizer["model"]["vocab"]
    tokens = sorted(vocabulary, key=vocabulary.get)
    special = {token["content"] for token in tokenizer["added_tokens"]}
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre("smollm")
    out.add_token_list(tokens)
    out.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
    gguf.SpecialVocab(source, load_merges=True).add_to_gguf(out)


def add_weights(out: gguf.GGUFWriter, source: Path, config: dict[str, Any]) -> None:
    """Convert the bfloat16 tensors."""
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    half_head = config["hidden_size"] // config["num_attention_heads"] // 2
    for name, tensor in safetensors.deserialize((source / "model.safetensors").read_bytes()):
        data = (np.frombuffer(tensor["data"], np.uint16).astype(np.uint32) << 16).view(np.float32)
        if name.endswith(("q_proj.weight", "k_proj.weight")):  # llama.cpp rotates adjacent pairs, not halves
            data = data.reshape(-1, 2, half_head, config["hidden_size"]).swapaxes(1, 2)
        data = data.reshape(tensor["shape"])
        kind = gguf.GGMLQuantizationType.Q8_0 if data.ndim > 1 else gguf.GGMLQuantizationType.F32
        out.add_tensor(names.get_name(name, try_suffixes=[".weight"]), gguf.quantize(data, kind), raw_dtype=kind)


def main() -> None:
    """Write the file."""
    files = ["config.json", "tokenizer*.json", "model.safetensors"]
    source = Path(huggingface_hub.snapshot_download("HuggingFaceTB/SmolLM2-135M-Instruct", allow_patterns=files))
    config = json.loads((source / "config.json").read_bytes())
    out = gguf.GGUFWriter(sys.argv[1], "llama")
    add_shape(out, config)
    add_tokenizer(out, source)
    add_weights(out, source, config)
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()


if __name__ == "__main__":
    main()
