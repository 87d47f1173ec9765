"""What the helpers of all database libraries share: the fenced block, and each database's guard."""
