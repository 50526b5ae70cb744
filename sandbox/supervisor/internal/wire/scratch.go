package wire

// Scratch is a volume that several sandboxes with writable roots share.
type Scratch struct {
	// Dir belongs to the sandboxes' root user, and is empty at first. The volume's files are in a
	// subdirectory. In an Entry, Dir is where the host command has mounted it.
	Dir string `json:"dir"`
	// Path is in the image, whose links are followed.
	Path     string `json:"path"`
	ReadOnly bool   `json:"readOnly,omitempty"`
	// Subpath, if set, makes Dir an ordinary directory, of which this file or directory is mounted.
	// It is untrusted, and "." for all of Dir. Nothing is copied there.
	Subpath string `json:"subpath,omitempty"`
	// Label, if set, names the mount in errors.
	Label string `json:"label,omitempty"`
}
