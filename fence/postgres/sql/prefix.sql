-- What every resource name of a row of fence.protected begins with: the literal that begins its expression, if any.
(coalesce(substring(resource FROM '^[[:space:](]*''([^'']*)'), '') COLLATE "C")
