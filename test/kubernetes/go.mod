module github.com/highwater/highwater/test/kubernetes

go 1.27.0

require github.com/highwater/highwater v0.0.0

require github.com/rogpeppe/go-internal v1.16.0 // indirect

replace github.com/highwater/highwater => ../..
