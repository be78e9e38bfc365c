"""The appointed node starts the uploader's process here, and gives it its orders."""
