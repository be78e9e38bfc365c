"""A second site gets the votes by `move-votes`, or goes on alone by `take-over`; both ends are here."""
