FROM python:3.12-slim
WORKDIR /app
COPY try_kernel.py /app/
