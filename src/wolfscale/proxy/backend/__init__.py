"""One connection to MariaDB: requests on their way there, responses on their way back."""
