"""This package controls a server's replica threads, and follows what they have applied."""
