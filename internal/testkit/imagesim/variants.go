package imagesim

// Variant names one architecture's image of a tag, for Store.Has and Store.Put.
func Variant(name, architecture string) string { return name + "-" + architecture }

// AddVariants makes up a registry's tag with an image for each architecture.
func (w *World) AddVariants(name string, architectures ...string) {
	for _, architecture := range architectures {
		image := w.Add("", Variant(name, architecture), Layer(Variant(name, architecture), 1<<20))
		image.Architecture = architecture
		n := image.Names[0]
		n.Text, n.Normalized, n.Variants = name, name, architectures
	}
}

// SetArchitecture must precede the store's use. It then also pulls for other architectures.
func (s *Store) SetArchitecture(architecture string) {
	s.catalog.access.Architecture, s.catalog.access.AnyArchitecture = architecture, true
}

// variant returns the key of the first variant that exists, or else ref.
func (w *World) variant(ref string, architectures ...string) string {
	for _, architecture := range architectures {
		if w.images[Variant(ref, architecture)] != nil {
			return Variant(ref, architecture)
		}
	}
	return ref
}
