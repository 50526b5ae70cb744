# shellcheck shell=bash
# Functions that write an OCI image layout. Each takes the layout's directory first.
oci_type=application/vnd.oci.image

oci_digest() { sha256sum | sed 's/^/sha256:/; s/ .*//'; }

# oci_blob LAYOUT TYPE stores its input, and prints the descriptor.
oci_blob() {
	local digest size
	mkdir -p "$1/blobs/sha256"
	digest=$(tee "$1/blob" | oci_digest)
	size=$(stat -c %s "$1/blob")
	mv "$1/blob" "$1/blobs/${digest/://}"
	printf '{"mediaType":"%s","digest":"%s","size":%s}\n' "$oci_type.$2" "$digest" "$size"
}

# oci_layer LAYOUT ROOT stores a directory as an uncompressed layer, and prints the descriptor.
oci_layer() {
	tar -C "$2" --sort=name --numeric-owner --owner=0 --group=0 --mtime="@${SOURCE_DATE_EPOCH:-0}" -c . | oci_blob "$1" layer.v1.tar
}

# oci_manifest LAYOUT ARCH CONFIG LAYER... stores an image, and prints the descriptor.
# The descriptor of a compressed layer must have the extra field diff_id.
oci_manifest() {
	local layout=$1 platform="{\"os\":\"linux\",\"architecture\":\"$2\"}" settings=$3 layers=${*:4} config manifest
	config=$(jq -cs --argjson platform "$platform" --argjson config "$settings" --argjson time "${SOURCE_DATE_EPOCH:-0}" \
		'($time | todate) as $created | $platform + {$created, $config, history: map({$created}), rootfs: {type: "layers", diff_ids: map(.diff_id // .digest)}}' \
		<<<"$layers" | oci_blob "$layout" config.v1+json)
	manifest=$(jq -cs --arg mediaType $oci_type.manifest.v1+json --argjson config "$config" \
		'{schemaVersion: 2, $mediaType, $config, layers: map(del(.diff_id))}' <<<"$layers" | oci_blob "$layout" manifest.v1+json)
	jq -c --argjson platform "$platform" '. + {$platform}' <<<"$manifest"
}

oci_index() { jq -cs --arg mediaType $oci_type.index.v1+json '{schemaVersion: 2, $mediaType, manifests: .}'; }

# oci_archive LAYOUT NAME TAG MANIFEST... prints the archive. Its image is localhost/NAME:TAG, because a short name would stand for a public registry.
oci_archive() {
	oci_index <<<"${*:4}" | oci_blob "$1" index.v1+json |
		jq --arg name "localhost/$2:$3" --arg tag "$3" '.annotations = {"io.containerd.image.name": $name, "org.opencontainers.image.ref.name": $tag}' |
		oci_index >"$1/index.json"
	echo '{"imageLayoutVersion":"1.0.0"}' >"$1/oci-layout"
	tar -C "$1" --sort=name --numeric-owner --owner=0 --group=0 --mtime="@${SOURCE_DATE_EPOCH:-0}" -c oci-layout index.json blobs
}
