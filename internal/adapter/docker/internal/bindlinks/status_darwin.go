package bindlinks

func statusOf(name string) (status, error) { return plainStatusOf(name) }
