package wire

// Scratch is a volume that several sandboxes with writable roots share.
type Scratch struct {
	// Dir belongs to the sandboxes' root user, and is empty at first. The volume's files are in a
	// subdirectory. In an Entry, Dir is where the host command has mounted it.
	Dir string `json:"dir"`
	// Path is in the image, whose links are followed.
	Path     string `json:"path"`
	ReadOnly bool   `json:"readOnly,omitempty"`
}
