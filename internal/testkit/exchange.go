package testkit

// Exchange is an HTTP request that a test has sent, with its response.
type Exchange struct {
	Test                  string
	Method, Target, Body  string
	Status                int
	ContentType, Response string
}
