package mysql

// checksumChanges has, for each version of the guard, the checksums of the procedures and triggers in the database
// fence that the version has added or changed. An empty checksum means that the object was removed. A key without "on
// MariaDB" or "on MySQL" applies to both servers. TestRoutinesMatchTheirVersion prints the entries for a new version.
var checksumChanges = map[int]map[string]string{
	1: {
		"PROCEDURE admit":                          "e92db1ca0240a066eccd15ba60d890f4abe35e6c1052f2b55696913222c53be4",
		"PROCEDURE check_null":                     "229110738b1566b038c481d5d251f45b228373a6a6dab269a8567b36bc32b373",
		"PROCEDURE check_number":                   "439fd3b3758e9b042bde7a84ead8171320e4217a72298762243001b2bf0769bc",
		"PROCEDURE check_row":                      "82c37f058a301f1ef141975ba3dc7ce799665843ac4930c0a361ed890e0a2d90",
		"PROCEDURE current_transaction on MariaDB": "9213df9e11bd85a6b908343ded907c7f51c6f9682c6b2b8d158bf3ae41e80597",
		"PROCEDURE current_transaction on MySQL":   "c45d94c58a0a3c9aff4550c601d04d022ba6f6592d4273c6f0e589dda8d03441",
		"PROCEDURE enter":                          "c0c667bcf2968fe8c08d9374ec06ae36da4e9f636cc6d80bf52a40ed8efa0fe3",
		"PROCEDURE leave":                          "d4d08668cd5ac7d28413164c2592806ce786cb4171ef3d7ded83c882fdb21400",
		"PROCEDURE protect on MariaDB":             "be224622b163ef6ce744ad74ea5ae053c814486b2072ea5c1bea10b68ab53713",
		"PROCEDURE protect on MySQL":               "f7883c692c6f0fee1e8a5fb8656b09954689dc3c844676a2bd623d1bb34f7077",
		"PROCEDURE refuse":                         "863804b95abb7ec3b4087a28c8f970079dcafa8388825b64cad12846ee76b6ec",
		"PROCEDURE report_row":                     "d2e9b9d6aeaa0b5ae7208dedfa5ac81002fd49ae2801c53fa2fd6256434ab35c",
		"TRIGGER high_water_delete":                "d6a915e1f7ebb7fbf32cbd4fced84288dfe8e4355c154b7d44d368a8f12744d4",
		"TRIGGER high_water_update":                "f4dab00e8c2c120b01677dc6a6b541c209d143eabb86a026c21d4c4190ce8038",
		"TRIGGER settings_delete":                  "59e50162005f99f11ff2418e453309efe6a7fc5f0c137116e4f1b6cfb23f005c",
		"TRIGGER settings_update":                  "522b139729652b89acf230c68d7abf97f3282c5eb0382eb9e35f4b7f1261d5b1",
	},
	2: {
		"PROCEDURE begin_maintenance":  "247a3e46106b57a510db8ffe2f451f2835a30d3d1c041b2283a46027c508216b",
		"PROCEDURE find_moved":         "5f2acdcea2fa2496142fd717260969bfcc1550b71549c80557bb2091263115a4",
		"PROCEDURE in_maintenance":     "ec427a0b0cb6883874b183b0b23bc6e0c74866be5fb2a9652c0329e2ea384bd5",
		"PROCEDURE maintenance":        "ecf308d6a6cd9b3ac5377b2dcb11af708db314a5688c9ba80a84cbefc47732e1",
		"PROCEDURE may_insert":         "15d99e916d91da73abd1a32f35ee6b9413d69c9683d6266c538016309d2e081a",
		"PROCEDURE next_maintainers":   "5d71033a9f3537a1b87efb51c1d5f8a3042d7b14594543e022e56372b64fc6dc",
		"PROCEDURE protect on MariaDB": "a5b64b3cd36724eb6c68e3fcb4cd61b06def126559b649395cd7d0673b14772a",
		"PROCEDURE protect on MySQL":   "7372d8d57792d5a2c52ca2a85f7223e61236296217fbd9b73baac88c54fd2d61",
		"TRIGGER high_water_delete":    "27806217832cfd8585c58fa132f8e3514d8ea89e5e41b754ac35f56367a60400",
	},
	3: {
		"PROCEDURE admit":                "ba4b322361e8f2403caaa8527440dbb96bc385c3557a51881f6e13b5e1cf065c",
		"PROCEDURE announce":             "0faa2f38099bf746961383ac5ee39a983e9df8be00d46615492f2338d13f0b3e",
		"PROCEDURE begin_maintenance":    "16ff7f44ba98f87526f4271a95e2a8cedbe5ecf4c742755e0310237a7dffe917",
		"PROCEDURE blocker on MariaDB":   "7b4ae08aa3d2ddc7a6e3f20b04f0b305cdc14c606dc61a2ab2bae951c869f604",
		"PROCEDURE blocker on MySQL":     "85eb0ea5c07ca73a0ca795f3e1873336b31cf9f5cbc4413906a0d6c44d407948",
		"PROCEDURE count_eviction":       "f54e8709defdc0101c7b4f32fa10d1522b5aa8e684bde8338f7f662aafb42908",
		"PROCEDURE enter":                "bd59bd43ecd512cd0d4fe3b735e86fb2058f2c7c695033e11ae827e120b0a232",
		"PROCEDURE evict":                "2c01994ed62daee9d04fad68fcadd5c0d466c4340116540af340e4621d4be915",
		"PROCEDURE take_over on MariaDB": "c3e11f6d80789995a41aabb10c698df0cb03af3f51eb828761306da5df4a34c9",
		"PROCEDURE take_over on MySQL":   "07fa520a0cdade9381a01d5d5308e833d7fc1540079663f13bbdb89ac0ec311c",
		"PROCEDURE take_slot":            "82cde0590d58985931c9b51ac7c6b6e1e1e5d58a98fa4b8ee40a0669e1847bb0",
		"PROCEDURE withdraw":             "1e8213dd3371235a191379a8425c7a441e6fae4a154827bdf9a4a0a467b0adfa",
		"TRIGGER high_water_update":      "7db9c6730e595b4a854d8c2e1f52fb97eac189017bb8b46fed14cba15d98fb59",
		"TRIGGER settings_update":        "9dc496ac7428dd6f765b51c5d4c9c1132e0ecb4fefbc7bab51303977c41e3ea4",
	},
	4: {
		"PROCEDURE announce":         "df620868bcc4e613c25929b0f7bf6ced15b42bf2f9c8d2a537d3bc37b0f907f8",
		"PROCEDURE check_row":        "3a03d93256f4f324a4450e601f8031226d36ced00f254d49231ad5c1d92ef727",
		"PROCEDURE evict on MariaDB": "22727db38aa805a0819a7fea4a055dbfe60c044135aaeec014da2f35eadb7756",
		"PROCEDURE evict on MySQL":   "c5bca0e2b9cf267404ea7ec6cabe9b5dffd8501637bf444a2cc0f86876cac6ec",
		"PROCEDURE may_insert":       "29e61589fb934645a37b989363ceb3e6b47fbdaff96e55d99d8fec4d2d6937f0",
		"PROCEDURE take_slot":        "210cacc1636c1cb3182965fa2c56eb2575c85245b570304c4df6aadeade3f5f1",
	},
}

// firstWatch has, for each server, the checksums of the procedure and triggers with which v0.17.0 detected that a
// guarded table had lost its triggers.
var firstWatch = map[string]map[string]string{
	"MariaDB": {
		"PROCEDURE check_triggers": "1c9f83760a57be51590059a3a9b28251390efbf7d937a6ced1fd611751e62851",
		"TRIGGER admit":            "f12af381999e37c93ba93e0fb229f27961e383808d8bfeda41a6cf8457840098",
		"TRIGGER enter":            "cdf03084d5d3e7942ca97915ec5a96c26b94c9f6608f4b228ede5917a5d0e605",
	},
	"MySQL": {
		"PROCEDURE check_triggers": "5a0945cece6a6d5b6b740b5fd3eb941a06c524e8d93225604147742e64e134f6",
		"TRIGGER admit":            "f8c2993eac4e3f9f04a23d15cef0e3d6b3f525a0f0f0885eabbcb954a919bd99",
		"TRIGGER enter":            "6b2efc2d45552aade9a5d1a56bb62b36c363a6bfe5e677cf294b09c502e2da42",
	},
}
