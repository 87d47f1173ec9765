package daemon

// Certificate creates a self-signed TLS certificate and its key, which belong to the server's user. It returns their
// paths.
func (h Home) Certificate() (certificate, key string, err error) {
	certificate, key = h.Path("tls.crt"), h.Path("tls.key")
	err = h.Run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=localhost", "-out", certificate, "-keyout", key)
	return certificate, key, err
}
